//! The control of one server process, whatever its store.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use redlock::testing::servers::{EtcdMember, MemcachedServer, RedisServer, ZooKeeperMember};

use super::wait_until;

/// The time limit for a ZooKeeper member to accept requests.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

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

    /// Leaves an AOF, and the configuration of a Cluster.
    fn erase(&self) -> Result<()> {
        self.kill();

        let snapshot = self.directory().join("dump.rdb");
        if snapshot.exists() {
            fs::remove_file(snapshot)?;
        }
        Ok(())
    }

    fn launch(&self) -> Result<()> {
        Ok(self.restart()?)
    }
}

impl Server for MemcachedServer {
    delegate_process_control!();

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

/// `folder` is relative to the server's working directory, which is its temporary one.
fn kill_and_remove(server: &dyn Server, folder: &str) -> Result<()> {
    let pid = server.pid().context("only a running member can be erased")?;
    let path = fs::read_link(format!("/proc/{pid}/cwd"))?.join(folder);

    server.kill();
    fs::remove_dir_all(&path).with_context(|| format!("cannot remove {}", path.display()))
}
