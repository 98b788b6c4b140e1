//! The control of one server process, whatever its store.

use std::fs;
use std::io;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use redlock::testing::servers::{EtcdMember, MemcachedServer, RedisServer, ZooKeeperMember};
use rustix::process::{Pid, Signal, kill_process};

use super::wait_until;
use crate::support::poll;

/// The time limit for a ZooKeeper member to accept requests.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time from SIGTERM to SIGKILL, as in Docker.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

pub trait Server {
    fn address(&self) -> String;

    /// `None` after a kill.
    fn pid(&self) -> Option<u32>;

    fn is_running(&self) -> bool;

    fn kill(&self);

    fn pause(&self) -> Result<()>;

    fn resume(&self) -> Result<()>;

    /// Ends the process. Only memcached loses its data.
    fn stop(&self) -> Result<()> {
        self.kill();
        Ok(())
    }

    /// Stops the process as a service manager does. The leader of etcd first passes its leadership
    /// on, and Redis saves no snapshot.
    fn terminate(&self) -> Result<()> {
        let pid = self.pid().and_then(|pid| Pid::from_raw(pid.cast_signed()));
        kill_process(pid.context("the server is not running")?, Signal::TERM)?;

        poll(STOP_TIMEOUT, || self.is_running(), |is_running| !is_running);
        self.kill();
        Ok(())
    }

    /// Removes all data of a running server.
    fn flush(&self) -> Result<()> {
        bail!("a member of an ensemble cannot be flushed")
    }

    /// Kills the process and removes its data, as in a container without a volume. A member of an
    /// ensemble must be running.
    fn erase(&self) -> Result<()>;

    /// Starts a new process with the same address and files.
    fn launch(&self) -> Result<()>;

    /// Waits for a member of an ensemble, which needs a majority. Other servers are ready after
    /// their launch.
    fn wait_until_ready(&self) -> Result<()> {
        Ok(())
    }
}

/// Calls the inherent methods of the same names.
macro_rules! delegate_process_control {
    () => {
        fn address(&self) -> String {
            self.address()
        }

        fn pid(&self) -> Option<u32> {
            self.pid()
        }

        fn is_running(&self) -> bool {
            self.is_running()
        }

        fn kill(&self) {
            self.kill();
        }

        fn pause(&self) -> Result<()> {
            Ok(self.pause()?)
        }

        fn resume(&self) -> Result<()> {
            Ok(self.resume()?)
        }
    };
}

impl Server for RedisServer {
    delegate_process_control!();

    fn stop(&self) -> Result<()> {
        // A server that shuts down sends no reply.
        let _ = self.command(&["SHUTDOWN", "SAVE"]);
        wait_until("the server had shut down", || !self.is_running())
    }

    fn flush(&self) -> Result<()> {
        Ok(self.command(&["FLUSHALL"]).map(drop)?)
    }

    /// Leaves the configuration of a Cluster.
    fn erase(&self) -> Result<()> {
        self.kill();

        // Before Redis 7, the AOF is a single file.
        ignore_missing(fs::remove_file(self.directory().join("appendonly.aof")))?;
        ignore_missing(fs::remove_dir_all(self.directory().join("appendonlydir")))?;
        remove_snapshot(self)
    }

    fn launch(&self) -> Result<()> {
        Ok(self.restart()?)
    }
}

impl Server for MemcachedServer {
    delegate_process_control!();

    fn flush(&self) -> Result<()> {
        Ok(self.talk("flush_all\r\n", "OK\r\n").map(drop)?)
    }

    fn erase(&self) -> Result<()> {
        self.stop()
    }

    fn launch(&self) -> Result<()> {
        Ok(self.restart()?)
    }
}

impl Server for EtcdMember {
    delegate_process_control!();

    fn erase(&self) -> Result<()> {
        kill_and_remove(self, "data")
    }

    fn launch(&self) -> Result<()> {
        Ok(self.launch()?)
    }

    fn wait_until_ready(&self) -> Result<()> {
        Ok(self.wait_until_ready()?)
    }
}

impl Server for ZooKeeperMember {
    delegate_process_control!();

    fn erase(&self) -> Result<()> {
        kill_and_remove(self, "data/version-2")
    }

    fn launch(&self) -> Result<()> {
        Ok(self.launch()?)
    }

    fn wait_until_ready(&self) -> Result<()> {
        Ok(self.wait_until_ready(READY_TIMEOUT)?)
    }
}

pub(super) fn remove_snapshot(server: &RedisServer) -> Result<()> {
    ignore_missing(fs::remove_file(server.directory().join("dump.rdb")))
}

fn ignore_missing(removal: io::Result<()>) -> Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.context("cannot remove its files"),
    }
}

/// `folder` is relative to the server's working directory, which is its temporary one.
fn kill_and_remove(server: &dyn Server, folder: &str) -> Result<()> {
    let pid = server.pid().context("only a running member can be erased")?;
    let path = fs::read_link(format!("/proc/{pid}/cwd"))?.join(folder);

    server.kill();
    fs::remove_dir_all(&path).with_context(|| format!("cannot remove {}", path.display()))
}
