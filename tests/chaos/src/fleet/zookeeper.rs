//! Nodes that are the members of one ZooKeeper ensemble on loopback.

use std::time::Duration;

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{ZooKeeperEnsemble, ZooKeeperMember};
use redlock_testkit::network::Protocol;
use redlock_testkit::support::poll;

use super::{Action, Fleet, FleetError, Servers, members, text};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// An ensemble of local ZooKeeper processes. A killed member restarts with its data.
#[derive(Debug)]
pub struct ZooKeeperFleet {
    ensemble: ZooKeeperEnsemble,
    program: String,
}

impl ZooKeeperFleet {
    /// Starts an ensemble of 1 or 3 members.
    pub fn start(members: usize) -> Result<Self, FleetError> {
        if !matches!(members, 1 | 3) {
            return Err(text::failure("the members", "expected --nodes 1 or --nodes 3"));
        }

        let ensemble = ZooKeeperEnsemble::start(members).map_err(members::failure)?;

        let status = ensemble.member(0).word("srvr").map_err(members::failure)?;
        let version =
            status.lines().find_map(|line| line.strip_prefix("Zookeeper version: ")?.split('-').next());
        let program = format!("zookeeper {}", version.unwrap_or("unknown"));
        Ok(Self { ensemble, program })
    }

    fn members(&self) -> Vec<&ZooKeeperMember> {
        (0..self.ensemble.len()).map(|index| self.ensemble.member(index)).collect()
    }
}

impl Fleet for ZooKeeperFleet {
    fn kind(&self) -> &'static str {
        "zookeeper"
    }

    fn server(&self) -> String {
        self.program.clone()
    }

    fn servers(&self) -> Servers {
        Servers::Members
    }

    fn protocol(&self) -> Option<Protocol> {
        Some(Protocol::Bytes)
    }

    fn addresses(&self) -> Vec<String> {
        self.ensemble.addresses()
    }

    fn config(&self, reached_at: &[String]) -> String {
        // `touchDelay` is 5.5 ticks of 200 ms.
        text::table("zookeeper", "addrs", reached_at, RedisConfig::DEFAULT_PREFIX)
            + "touchDelay = \"1100ms\"\n"
    }

    fn actions(&self) -> Vec<Action> {
        members::actions()
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        members::act(self, &self.members(), node, action)
    }

    /// All members have the same znodes, so they are listed only for the first.
    /// Locks are ephemeral znodes, and the library's internal ones are persistent.
    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        if node > 0 {
            return Ok(Vec::new());
        }

        let mut paths = self.ensemble.ephemerals().map_err(members::failure)?;

        // The other ephemeral znodes belong to waiters and sessions.
        paths.retain(|path| path.starts_with(&format!("/{prefix}/")) && path.ends_with("/lock"));
        Ok(paths)
    }

    fn leader(&self) -> Result<usize, FleetError> {
        poll(ELECTION_TIMEOUT, || self.ensemble.leader(), Option::is_some)
            .ok_or_else(|| text::failure("the members", "they have no leader"))
    }
}
