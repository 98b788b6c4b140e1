//! A ZooKeeper ensemble of three members.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock_testkit::network::{Network, Protocol};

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
        if !matches!(event, Event::Frozen | Event::ReplicaVanishes) {
            return Ok(Self { route: Route::new(ensemble.addresses(), event)?, ensemble });
        }

        // Clients choose a member at random, so luck would decide which of them meet the silent one.
        // A load balancer leads all of them there, and later away from it.
        let addresses = vec![ensemble.member(target(&ensemble, event)?).address(); ensemble.len()];
        let balancer = Network::start_for(Protocol::Bytes, &addresses, 1)?;
        Ok(Self { ensemble, route: Route::through(balancer, event) })
    }
}

impl Servers for ZooKeeper {
    fn configuration(&self) -> String {
        format!("[lock.zookeeper]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let index = target(&self.ensemble, event)?;
        let member = self.ensemble.member(index);
        let others = [1, 2].map(|offset| self.ensemble.member((index + offset) % self.ensemble.len()));

        match event {
            Event::Killed => member.kill(),
            Event::Frozen | Event::ReplicaVanishes => {
                member.pause()?;
                self.route.divert_to(&others[0].address());
            }
            Event::Restarted => {
                member.kill();
                sleep(RESTART_TIME);
                return Ok(member.restart()?);
            }
            _ => return self.route.cause(event),
        }

        wait_until("ZooKeeper had a leader", || {
            others.iter().any(|other| other.mode().as_deref() == Some("leader"))
        })
    }
}

/// The index of the member that the event hits.
fn target(ensemble: &ZooKeeperEnsemble, event: Event) -> Result<usize> {
    let leader = ensemble.leader().context("ZooKeeper has no leader")?;
    if event == Event::ReplicaVanishes {
        return Ok((leader + 1) % ensemble.len());
    }
    Ok(leader)
}
