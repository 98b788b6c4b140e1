//! Nodes that are the members of one etcd ensemble on loopback.

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{EtcdEnsemble, EtcdMember};
use redlock_testkit::network::Protocol;

use super::{Action, Fleet, FleetError, Servers, members, text};

/// An ensemble of local etcd processes. A killed member restarts with its data.
#[derive(Debug)]
pub struct EtcdFleet {
    ensemble: EtcdEnsemble,
    program: String,
}

impl EtcdFleet {
    pub fn start(members: usize) -> Result<Self, FleetError> {
        if cfg!(not(feature = "etcd")) {
            return Err(FleetError::NotBuilt { feature: "etcd", hint: ", which needs `protoc`" });
        }
        if members == 0 {
            return Err(text::failure("the members", "there are none; expected one at least"));
        }

        let ensemble = EtcdEnsemble::start(members).map_err(members::failure)?;

        let status = ensemble.ask("maintenance/status", "{}").map_err(members::failure)?;
        let version = status.split_once("\"version\":\"").and_then(|(_, rest)| rest.split('"').next());
        let program = format!("etcd {}", version.unwrap_or("unknown"));
        Ok(Self { ensemble, program })
    }

    fn members(&self) -> Vec<&EtcdMember> {
        self.ensemble.iter().collect()
    }
}

impl Fleet for EtcdFleet {
    fn kind(&self) -> &'static str {
        "etcd"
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
        text::table("etcd", "addrs", reached_at, RedisConfig::DEFAULT_PREFIX)
    }

    fn actions(&self) -> Vec<Action> {
        members::actions()
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        members::act(self, &self.members(), node, action)
    }

    /// All members have the same keys, so they are listed only for the first.
    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        if node > 0 {
            return Ok(Vec::new());
        }

        let mut keys = self.ensemble.keys().map_err(members::failure)?;
        keys.retain(|key| text::is_lock_key(key, prefix));
        Ok(keys)
    }

    /// Revokes the leases of all locks.
    fn end_locks(&self) -> Result<(), FleetError> {
        for lease in self.ensemble.lock_leases().map_err(members::failure)? {
            self.ensemble.revoke(lease).map_err(members::failure)?;
        }
        Ok(())
    }

    fn leader(&self) -> Result<usize, FleetError> {
        self.ensemble.leader().map_err(members::failure)
    }
}
