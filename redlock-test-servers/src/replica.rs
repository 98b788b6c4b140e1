//! Starts replicas, and lets them replace their master.

use std::sync::atomic::Ordering;

use super::error::eventually;
use super::sentinel::field;
use super::{RedisServer, ServerError};

impl RedisServer {
    /// Starts a replica of this server on a free port, and waits until it has all data. If it is
    /// persistent, also waits until the data is on disk. The replica has the same options, the same
    /// password of the lock user, and the same time on its clock.
    ///
    /// The server must not require a password. With `repl-diskless-sync-delay 0` in its options,
    /// this is 5 s faster.
    ///
    /// # Errors
    /// As [`RedisOptions::start`](super::RedisOptions::start) and [`command`](Self::command), or
    /// [`ServerError::Io`] if the replica is not ready in time.
    pub fn start_replica(&self) -> Result<Self, ServerError> {
        let mut options = self.options.clone();
        options.port = None;
        options.lock_password = Some(self.password.clone());
        let replica = options.start()?;

        if let Some(copy) = &replica.home.clock
            && let Some(clock) = &self.home.clock
        {
            copy.copy(clock).map_err(|error| replica.failed("set its clock", error))?;
        }

        // Do not put this into its options, because it must not follow a master again after a
        // restart.
        replica.command(&["REPLICAOF", &self.options.host, &self.port().to_string()])?;
        eventually("it follows its master", &replica.address(), || replica.is_in_sync())?;
        Ok(replica)
    }

    fn is_in_sync(&self) -> Result<bool, ServerError> {
        let expected = [
            ("replication", "master_link_status:", "up"),
            ("persistence", "loading:", "0"),
            // Redis rewrites the log after it has received the data of its master.
            ("persistence", "aof_rewrite_in_progress:", "0"),
            ("persistence", "aof_rewrite_scheduled:", "0"),
        ];

        for (section, name, value) in expected {
            if field(self, section, name)?.as_deref() != Some(value) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes this replica a master that keeps its data.
    ///
    /// # Errors
    /// As [`command`](Self::command).
    pub fn promote(&self) -> Result<(), ServerError> {
        self.command(&["REPLICAOF", "NO", "ONE"]).map(drop)
    }

    /// Kills the other server, and listens on its port from now on, even after restarts. The
    /// process of this server continues, so clients of the other one find a different `run_id`.
    /// Needs Redis 7.0 or later.
    ///
    /// # Errors
    /// As [`command`](Self::command). Redis 6.2 cannot change its port.
    pub fn take_place_of(&self, other: &Self) -> Result<(), ServerError> {
        other.kill();
        let port = other.port();
        self.command(&["CONFIG", "SET", "port", &port.to_string()])?;
        self.port.store(port, Ordering::SeqCst);
        Ok(())
    }
}
