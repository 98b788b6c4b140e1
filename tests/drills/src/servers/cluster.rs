//! A Redis Cluster of three masters. The first one has a replica.

use anyhow::{Context as _, Result};
use redlock::testing::servers::{RedisCluster, RedisServer};

use super::redis::{reply_contains, restart_with_data, vanish};
use super::route::{DistantLink, FAR, Route, port_of};
use super::{Servers, wait_until};
use crate::cell::Event;

pub(super) struct Cluster {
    members: RedisCluster,
    route: Route,
    _link: Option<DistantLink>,
}

impl Cluster {
    pub(super) fn start(event: Event) -> Result<Self> {
        let members = RedisCluster::start_with_replica(3)?;
        let replica = members.replica().context("the Cluster has no replica")?;

        // The replica comes first, so that the clients notice its events.
        let mut addresses = members.addresses();
        addresses.insert(0, replica.address());
        let mut link = None;
        if event == Event::ReplicaDistant {
            addresses[0] = link.insert(DistantLink::to(replica.address(), FAR)?).address();
        }

        let route = Route::new(addresses, event)?;
        let servers: Vec<_> = [replica].into_iter().chain(members.masters()).collect();
        announce(&servers, &route.addresses)?;
        Ok(Self { members, route, _link: link })
    }
}

impl Servers for Cluster {
    fn configuration(&self) -> String {
        format!("[lock.redis]\naddrs = {:?}", self.route.addresses)
    }

    fn cause(&self, event: Event) -> Result<()> {
        let master = self.members.master(0);
        let replica = self.members.replica().context("the Cluster has no replica")?;
        match event {
            Event::Killed => {
                master.kill();
                wait_for_promotion(replica)
            }
            Event::Frozen => {
                master.pause()?;
                wait_for_promotion(replica)
            }
            Event::Failover => {
                replica.command(&["CLUSTER", "FAILOVER"])?;
                wait_for_promotion(replica)
            }
            Event::Restarted => {
                restart_with_data(master)?;
                wait_until("the master served again", || {
                    reply_contains(master, &["CLUSTER", "INFO"], "cluster_state:ok")
                })
            }
            Event::ReplicaVanishes => vanish(replica, master),
            Event::ReplicaDistant => Ok(()),
            _ => self.route.cause(event),
        }
    }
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
