//! The operations that an operator has for any kind of server.

use std::path::Path;
use std::time::{Duration, Instant};

use redlock::LocksBuilder;
use redlock_testkit::servers::Server;
use redlock_testkit::support::try_eventually;
use rustix::process::{Pid, Signal, kill_process};

use crate::Result;
use crate::lines::PATIENCE;

/// As many as etcd has members. The fewer nodes, the less a second absence is tolerated.
pub(super) const NODES: usize = 3;

/// The time from SIGTERM to SIGKILL, as in Docker.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Running servers that can grant.
pub(super) trait Servers {
    /// A client's configuration.
    fn builder(&self) -> LocksBuilder;

    fn server(&self, node: usize) -> &dyn Server;

    /// Starts these nodes together, and waits until they answer.
    fn launch(&self, nodes: &[usize]) -> Result<()> {
        nodes.iter().try_for_each(|&node| self.server(node).launch())?;
        Ok(nodes.iter().try_for_each(|&node| self.server(node).wait_until_ready())?)
    }

    /// Makes later starts use this program.
    fn install(&self, _program: &Path) -> Result<()> {
        Err("these servers cannot be upgraded".into())
    }

    /// Runs `redlock wait`.
    fn wait(&self, _command: &Path) -> Result<()> {
        Err("these servers have no quarantine to wait for".into())
    }

    /// Stops a node as a service manager does.
    fn stop(&self, node: usize) -> Result<()> {
        let server = self.server(node);
        if !server.is_running() {
            return Err("a server has ended by itself".into());
        }

        let pid = server.pid().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        kill_process(pid.ok_or("a server has no process id")?, Signal::TERM)?;

        let signalled = Instant::now();
        until("the server stops", || Ok(!server.is_running() || signalled.elapsed() > STOP_TIMEOUT))?;
        server.kill();
        Ok(())
    }
}

/// Applies the TTL of `--ttl`.
pub(super) fn with_ttl(builder: LocksBuilder, ttl: Option<Duration>) -> LocksBuilder {
    match ttl {
        Some(ttl) => builder.ttl(ttl).max_ttl(ttl).node_timeout(ttl / 2),
        None => builder,
    }
}

/// Polls until a condition holds.
pub(super) fn until(what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
    if try_eventually(PATIENCE, holds)? {
        Ok(())
    } else {
        Err(format!("not within {PATIENCE:?}: {what}").into())
    }
}
