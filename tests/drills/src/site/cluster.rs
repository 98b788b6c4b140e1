//! A Redis Cluster of three masters. The first one has a replica, unless the event hits all
//! members.

use std::fs;

use anyhow::{Context as _, Result, bail};
use redlock::testing::servers::{RedisCluster, RedisServer};
use redlock_testkit::servers::{reply_contains, wait_until};

use super::OnStep;
use super::redis::vanish;
use super::route::{DistantLink, FAR, Route, port_of};
use crate::cell::Event;

const SLOTS: usize = 16_384;

pub(super) fn route(members: &RedisCluster, event: Event) -> Result<Route> {
    // The replica comes first, so that the clients notice its events.
    let servers: Vec<_> = members.replica().into_iter().chain(members.masters()).collect();
    let mut addresses: Vec<_> = servers.iter().map(|server| server.address()).collect();
    let mut link = None;
    if event == Event::ReplicaDistant {
        addresses[0] = link.insert(DistantLink::to(servers[0].address(), FAR)?).address();
    }

    let route = Route::new(addresses, event)?;
    announce(&servers, &route.addresses)?;
    Ok(route.with_link(link))
}

pub(super) fn cause(members: &RedisCluster, event: Event) -> Result<()> {
    let master = members.master(0);
    let replica = members.replica().context("the Cluster has no replica")?;
    match event {
        Event::Killed => master.kill(),
        Event::Frozen => master.pause()?,
        Event::Failover | Event::FailoverRelease => drop(replica.command(&["CLUSTER", "FAILOVER"])?),
        Event::ReplicaVanishes => return vanish(replica, master),
        _ => bail!("a Cluster has no event {event:?}"),
    }
    wait_for_promotion(replica)
}

/// Starts the stopped masters as new servers, and takes the steps of `redis-cli --cluster create`.
pub(super) fn create(members: &RedisCluster, on_step: OnStep<'_>) -> Result<()> {
    on_step()?;
    for master in members.masters() {
        fs::remove_file(master.directory().join("nodes.conf"))?;
        master.restart()?;
    }

    on_step()?;
    let slots: Vec<_> = (0..SLOTS).map(|slot| slot.to_string()).collect();
    let shares = slots.chunks(SLOTS.div_ceil(members.masters().len()));
    for (index, (master, share)) in members.masters().zip(shares).enumerate() {
        let mut command = vec!["CLUSTER", "ADDSLOTS"];
        command.extend(share.iter().map(String::as_str));
        master.command(&command)?;
        master.command(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])?;
    }

    for master in members.masters().skip(1) {
        on_step()?;
        master.command(&["CLUSTER", "MEET", "127.0.0.1", &members.master(0).port().to_string()])?;
    }
    Ok(())
}

/// Lets the members announce these addresses, so that no client bypasses a proxy.
fn announce(servers: &[&RedisServer], addresses: &[String]) -> Result<()> {
    for (server, address) in servers.iter().zip(addresses) {
        server.command(&["CONFIG", "SET", "cluster-announce-port", port_of(address)])?;
    }

    for address in addresses {
        wait_until("all members knew the announced ports", || {
            servers.iter().all(|server| reply_contains(server, &["CLUSTER", "NODES"], address))
        })?;
    }
    Ok(())
}

fn wait_for_promotion(replica: &RedisServer) -> Result<()> {
    wait_until("the replica was promoted", || {
        reply_contains(replica, &["INFO", "replication"], "role:master")
    })
}
