//! An etcd ensemble with etcd's default timeouts.

use std::time::Duration;

use redlock::testing::servers::EtcdEnsemble;
use redlock::{Locks, LocksBuilder};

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

    fn pid(&self, node: usize) -> Option<u32> {
        let member = self.ensemble.member(node);
        member.pid().filter(|_| member.is_running())
    }

    fn kill(&self, node: usize) {
        self.ensemble.member(node).kill();
    }

    fn launch(&self, nodes: &[usize]) -> Result<()> {
        nodes.iter().try_for_each(|&node| self.ensemble.member(node).launch())?;
        Ok(nodes.iter().try_for_each(|&node| self.ensemble.member(node).wait_until_ready())?)
    }
}
