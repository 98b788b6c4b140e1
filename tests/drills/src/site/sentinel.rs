//! A master with two replicas and three sentinels.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, bail};
use redlock::testing::servers::RedisSentinels;
use redlock_testkit::network::{Network, SentinelGroup};
use redlock_testkit::servers::{Server, configure_sentinels, reply_contains, sentinels, wait_until};

use super::OnStep;
use super::redis::vanish;
use super::route::{DistantLink, FAR, NEAR, Route, port_of};
use crate::cell::Event;

const NAME: &str = RedisSentinels::MASTER_NAME;

pub(super) fn route(group: &RedisSentinels, event: Event) -> Result<Route> {
    // Where the master fails, the fixture's short timeouts make the failover quick. With the
    // defaults of Redis, a stall causes no failover, and a replica may follow a proxy for 3 min.
    if !matches!(event, Event::Killed | Event::Frozen) {
        configure_sentinels(group, "down-after-milliseconds", "30000")?;
        configure_sentinels(group, "failover-timeout", "180000")?;
    }

    if event.needs_gateway() {
        let gateway = Network::start_with_sentinels(Ipv4Addr::LOCALHOST, &SentinelGroup::of(group), 1)?;
        return Ok(Route::through(gateway, event));
    }

    let mut addresses = group.sentinel_addresses();
    let link = match event {
        Event::ReplicaDistant => Some(move_replicas(group, NEAR)?),
        Event::FailoverDistant => Some(move_replicas(group, FAR)?),
        Event::SentinelDistant => {
            let link = DistantLink::to(group.sentinel(0).address(), FAR)?;
            addresses[0] = link.address();
            Some(link)
        }
        _ => None,
    };
    Ok(Route::new(addresses, event)?.with_link(link))
}

pub(super) fn cause(group: &RedisSentinels, event: Event) -> Result<()> {
    let master = group.server(0);
    let replica = group.server(1);
    match event {
        Event::Killed => {
            master.kill();
            wait_for_new_master(group)?;
        }
        Event::Frozen => {
            master.pause()?;
            wait_for_new_master(group)?;
        }
        Event::Failover | Event::FailoverDistant | Event::FailoverRelease => {
            group.fail_over()?;
            wait_for_new_master(group)?;
        }
        Event::ReplicaKilled => replica.kill(),
        Event::ReplicaFrozen => replica.pause()?,
        Event::ReplicaVanishes => vanish(replica, master)?,
        Event::SentinelVanishes => group.sentinel(0).pause()?,
        _ => bail!("Sentinel has no event {event:?}"),
    }
    Ok(())
}

/// Begins with sentinels that monitor nothing, tells them of the master, and then starts that and
/// its replicas.
pub(super) fn create(group: &RedisSentinels, on_step: OnStep<'_>) -> Result<()> {
    group.servers().try_for_each(Server::erase)?;
    for sentinel in sentinels(group) {
        sentinel.command(&["SENTINEL", "REMOVE", NAME])?;
    }

    on_step()?;
    let port = group.server(0).port().to_string();
    for sentinel in sentinels(group) {
        sentinel.command(&["SENTINEL", "MONITOR", NAME, "127.0.0.1", &port, "2"])?;
    }

    for server in group.servers() {
        on_step()?;
        server.restart()?;
    }
    Ok(())
}

fn wait_for_new_master(group: &RedisSentinels) -> Result<()> {
    let old_port = group.server(0).port();
    wait_until("the sentinels named a new master", || {
        group.master().is_some_and(|master| master.port() != old_port)
    })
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
