//! An etcd ensemble with etcd's default timeouts.

use std::time::Duration;

use redlock::testing::servers::EtcdEnsemble;
use redlock::{Locks, LocksBuilder};
use redlock_testkit::servers::Server;

use super::servers::{NODES, Servers, with_ttl};
use crate::Result;

pub(super) struct Etcd {
    ensemble: EtcdEnsemble,
    ttl: Option<Duration>,
}

impl Etcd {
    pub(super) fn start(ttl: Option<Duration>) -> Result<Self> {
        // The fixture's own timeouts are shorter.
        let options = EtcdEnsemble::options().args(["--heartbeat-interval=100", "--election-timeout=1000"]);
        Ok(Self { ensemble: options.start(NODES)?, ttl })
    }
}

impl Servers for Etcd {
    fn builder(&self) -> LocksBuilder {
        with_ttl(Locks::builder().nodes([self.ensemble.url()]), self.ttl)
    }

    fn server(&self, node: usize) -> &dyn Server {
        self.ensemble.member(node)
    }
}
