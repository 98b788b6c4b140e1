//! A ZooKeeper ensemble of three members.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock_testkit::network::{Network, Protocol, Proxy};

use super::route::Route;
use super::{RESTART_TIME, Servers, wait_until};
use crate::cell::Event;

/// A session must outlast the long lock.
const MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(180);
/// The limit of a server with the default `tickTime`.
const DEFAULT_MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(40);

pub(super) struct ZooKeeper {
    ensemble: ZooKeeperEnsemble,
    route: Route,
}

impl ZooKeeper {
    pub(super) fn start(event: Event) -> Result<Self> {
        let session =
            if event.outage().is_some() { DEFAULT_MAX_SESSION_TIMEOUT } else { MAX_SESSION_TIMEOUT };
        let ensemble = ZooKeeperEnsemble::options().longest_session(session).start(3)?;
        if event == Event::MemberFrozen {
            // The clients list all members. Until the event they reach only the one that will freeze.
            let mut addresses = ensemble.addresses();
            addresses.rotate_left(target(&ensemble, event)?);
            let route = Route::new(addresses, event)?;
            route.proxies().skip(1).for_each(Proxy::crash);
            return Ok(Self { ensemble, route });
        }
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
            Event::MemberFrozen => {
                self.route.proxies().for_each(Proxy::recover);
                member.pause()?;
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
    if matches!(event, Event::ReplicaVanishes | Event::MemberFrozen) {
        return Ok((leader + 1) % ensemble.len());
    }
    Ok(leader)
}
