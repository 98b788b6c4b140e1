//! A ZooKeeper ensemble of three members.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use redlock::testing::servers::ZooKeeperEnsemble;

use super::route::Route;
use super::{RESTART_TIME, Servers, wait_until};
use crate::cell::Event;

/// A session must outlast the long lock.
const MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) struct ZooKeeper {
    ensemble: ZooKeeperEnsemble,
    route: Route,
}

impl ZooKeeper {
    pub(super) fn start(event: Event) -> Result<Self> {
        let ensemble = ZooKeeperEnsemble::options().longest_session(MAX_SESSION_TIMEOUT).start(3)?;
        let route = Route::new(ensemble.addresses(), event)?;
        Ok(Self { ensemble, route })
    }
}

impl Servers for ZooKeeper {
    fn configuration(&self) -> String {
        format!("[lock.zookeeper]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let index = self.ensemble.leader().context("ZooKeeper has no leader")?;
        let leader = self.ensemble.member(index);
        let followers = [1, 2].map(|offset| self.ensemble.member((index + offset) % self.ensemble.len()));

        match event {
            Event::Killed => leader.kill(),
            Event::Frozen => leader.pause()?,
            Event::Restarted => {
                leader.kill();
                sleep(RESTART_TIME);
                return Ok(leader.restart()?);
            }
            Event::ReplicaVanishes => return Ok(followers[0].pause()?),
            _ => return self.route.cause(event),
        }

        wait_until("ZooKeeper had a new leader", || {
            followers.iter().any(|member| member.mode().as_deref() == Some("leader"))
        })
    }
}
