//! The routes and sessions of a ZooKeeper ensemble.

use std::time::Duration;

use anyhow::Result;
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock_testkit::network::{Network, Protocol, Proxy};
use redlock_testkit::servers::{statistic, wait_until};

use super::route::Route;
use crate::cell::{Cell, Event};

/// A session must outlast the long lock.
const MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(180);
/// The limit of a server with the default `tickTime`.
const DEFAULT_MAX_SESSION_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Default)]
pub(crate) struct Sessions {
    /// The requests so far to open or resume a session.
    pub(crate) requested: usize,
    pub(crate) open: usize,
}

impl Sessions {
    pub(super) fn count(ensemble: &ZooKeeperEnsemble) -> Result<Self> {
        let mut sessions = Self::default();
        for index in 0..ensemble.len() {
            let statistics = ensemble.member(index).word("mntr")?;
            sessions.requested += statistic(&statistics, "zk_connection_request_count")?;
            // Each member knows all sessions.
            sessions.open = sessions.open.max(statistic(&statistics, "zk_global_sessions")?);
        }
        Ok(sessions)
    }
}

pub(super) fn longest_session(cell: Cell) -> Duration {
    if cell.long_ttl() < DEFAULT_MAX_SESSION_TIMEOUT {
        DEFAULT_MAX_SESSION_TIMEOUT
    } else {
        MAX_SESSION_TIMEOUT
    }
}

/// The event hits the first address. Clients choose a member at random, so luck would decide which
/// of them meet a silent one.
pub(super) fn route(addresses: Vec<String>, event: Event) -> Result<Route> {
    match event {
        // The clients list all members. Until the event they reach only the one that will freeze.
        Event::MemberFrozen => {
            let route = Route::new(addresses, event)?;
            route.proxies().skip(1).for_each(Proxy::crash);
            Ok(route)
        }
        // A load balancer leads all clients there, and later away from it.
        Event::Frozen | Event::ReplicaVanishes => {
            let addresses = vec![addresses[0].clone(); addresses.len()];
            Ok(Route::through(Network::start_for(Protocol::Bytes, &addresses, 1)?, event))
        }
        _ => Route::new(addresses, event),
    }
}

/// Opens the route to the members that have not failed, and waits until one of them leads.
pub(super) fn leave(ensemble: &ZooKeeperEnsemble, failed: usize, route: &Route, event: Event) -> Result<()> {
    let others = [1, 2].map(|offset| ensemble.member((failed + offset) % ensemble.len()));
    match event {
        Event::MemberFrozen => route.proxies().for_each(Proxy::recover),
        Event::Frozen | Event::ReplicaVanishes => route.divert_to(&others[0].address()),
        _ => {}
    }

    wait_until("ZooKeeper had a leader", || {
        others.iter().any(|other| other.mode().as_deref() == Some("leader"))
    })
}
