//! A master with two replicas and three sentinels.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use redlock::testing::servers::{RedisSentinels, RedisServer};
use redlock_testkit::network::{Network, SentinelGroup};

use super::redis::{reply_contains, restart_with_data, vanish};
use super::route::{DistantLink, FAR, NEAR, Route, port_of};
use super::{Servers, wait_until};
use crate::cell::Event;

const NAME: &str = RedisSentinels::MASTER_NAME;

pub(super) struct Sentinel {
    group: RedisSentinels,
    route: Route,
    _link: Option<DistantLink>,
}

impl Sentinel {
    pub(super) fn start(event: Event) -> Result<Self> {
        let group = RedisSentinels::start()?;
        let mut addresses = group.sentinel_addresses();
        for index in 0..addresses.len() {
            configure(group.sentinel(index), event)?;
        }

        let link = match event {
            Event::ReplicaDistant => Some(move_replicas(&group, NEAR)?),
            Event::FailoverDistant => Some(move_replicas(&group, FAR)?),
            Event::SentinelDistant => {
                let link = DistantLink::to(group.sentinel(0).address(), FAR)?;
                addresses[0] = link.address();
                Some(link)
            }
            _ => None,
        };

        let route = if event.needs_gateway() {
            let gateway = Network::start_with_sentinels(Ipv4Addr::LOCALHOST, &SentinelGroup::of(&group), 1)?;
            Route::through(gateway, event)
        } else {
            Route::new(addresses, event)?
        };
        Ok(Self { group, route, _link: link })
    }

    fn wait_for_new_master(&self) -> Result<()> {
        let old_port = self.group.server(0).port();
        wait_until("the sentinels named a new master", || {
            self.group.master().is_some_and(|master| master.port() != old_port)
        })
    }
}

impl Servers for Sentinel {
    fn configuration(&self) -> String {
        format!("[lock.redis]\naddrs = {:?}\nmasterName = '{NAME}'", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let master = self.group.server(0);
        let replica = self.group.server(1);
        match event {
            Event::Killed => {
                master.kill();
                self.wait_for_new_master()?;
            }
            Event::Frozen => {
                master.pause()?;
                self.wait_for_new_master()?;
            }
            Event::Failover | Event::FailoverDistant => {
                self.group.fail_over()?;
                self.wait_for_new_master()?;
            }
            Event::Restarted => restart_with_data(master)?,
            Event::ReplicaKilled => replica.kill(),
            Event::ReplicaFrozen => replica.pause()?,
            Event::ReplicaVanishes => vanish(replica, master)?,
            Event::SentinelVanishes => self.group.sentinel(0).pause()?,
            Event::ReplicaDistant | Event::SentinelDistant => {}
            _ => self.route.cause(event)?,
        }
        Ok(())
    }
}

fn configure(sentinel: &RedisServer, event: Event) -> Result<()> {
    if matches!(event, Event::Killed | Event::Frozen) {
        // The fixture's short timeouts make the failover quick.
        return Ok(());
    }

    // With the defaults of Redis, a stall causes no failover, and a replica may follow a proxy for 3 min.
    sentinel.command(&[
        "SENTINEL",
        "SET",
        NAME,
        "down-after-milliseconds",
        "30000",
        "failover-timeout",
        "180000",
    ])?;
    Ok(())
}

/// Moves both replicas away from their master, so that a failover promotes a distant one.
fn move_replicas(group: &RedisSentinels, round_trip: Duration) -> Result<DistantLink> {
    let link = DistantLink::to(group.server(0).address(), round_trip)?;
    for replica in group.servers().skip(1) {
        replica.command(&["REPLICAOF", "127.0.0.1", port_of(&link.address())])?;
        wait_until("the distant replica followed its master", || {
            reply_contains(replica, &["INFO", "replication"], "master_link_status:up")
        })?;
    }
    Ok(link)
}
