//! Redis servers that sync every write, each behind a proxy with its own distance.

use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisOptions, RedisServer};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::network::{Network, Protocol};

use super::Result;

pub(super) const NODES: usize = 3;
/// For this long after `init`, the floor of tokens is ahead of the clock, and an acquire costs
/// more.
pub(super) const FLOOR_LEAD: Duration = Duration::from_millis(1_200);

pub(super) struct SyncedFleet {
    pub(super) urls: Vec<String>,
    pub(super) network: Network,
    pub(super) servers: RedisFleet,
}

impl SyncedFleet {
    /// Starts and initialises servers with these round trips, in milliseconds. All clients use the
    /// default user, who has every permission, including the optional `+msetex`.
    pub(super) fn start(options: RedisOptions, round_trips: &[u64]) -> Result<Self> {
        let options = options.persistent().arg("--aof-load-truncated", "no");
        let servers = RedisFleet::start_with(round_trips.len(), &options)?;
        let network = delayed(&servers.iter().map(RedisServer::address).collect::<Vec<_>>(), round_trips)?;
        let proxies = servers.iter().zip(network.reached_at(0));
        let urls =
            proxies.map(|(server, proxy)| server.admin_url().replace(&server.address(), &proxy)).collect();
        let fleet = Self { urls, network, servers };
        futures::executor::block_on(fleet.builder().init())?;
        Ok(fleet)
    }

    pub(super) fn builder(&self) -> LocksBuilder {
        Locks::builder().nodes(&self.urls).trust_aof(true)
    }
}

/// Starts proxies that add these round trips, in milliseconds. They parse nothing, so they cost all
/// clients alike.
pub(super) fn delayed(addresses: &[String], round_trips: &[u64]) -> Result<Network> {
    let network = Network::start_for(Protocol::Bytes, addresses, 1)?;
    for (way, &millis) in network.proxies().zip(round_trips) {
        let delay = Duration::from_millis(millis) / 2;
        way.delay(Some(delay..delay), 0);
    }
    Ok(network)
}
