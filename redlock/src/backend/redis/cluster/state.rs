//! The state shared between a [`RedisClusterNode`](super::RedisClusterNode) and its background
//! task.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use tokio::sync::{MutexGuard, Notify, watch};

use super::map::{Slots, View};
use super::members::{Members, is_among};
use super::replacement::Known;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::reconnect::ConnectionState;
use crate::backend::fault::Fault;
use crate::backend::marker::quarantine::Quarantine;
use crate::backend::redis::RedisNode;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::topology_query::TopologyQueries;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::{Env, lock};
use crate::protections::Protections;
use crate::protocol::safety::shared_name::StoreIdentity as _;

pub(super) struct ClusterState {
    pub(super) config: RedisConfig,
    pub(super) dialer: Arc<Dialer>,
    pub(super) queries: TopologyQueries,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    pub(super) seeds: Vec<Endpoint>,
    pub(super) known: Known,
    pub(super) quarantine: Quarantine,
    pub(super) view: watch::Sender<View>,
    /// Notifies the task that the slots may have changed.
    pub(super) refresh_due: Notify,
    /// The member that reported the latest change. The next refresh queries it first.
    pub(super) informant: Mutex<Option<Endpoint>>,
    /// How far the clocks of former masters may lag behind ours, in microseconds. A deadline can
    /// pass that much later on those servers.
    pub(super) retired_lag_micros: Mutex<u64>,
}

impl ClusterState {
    /// Requests a refresh of the slots, which queries this member first.
    pub(super) fn request_refresh(&self, informant: Endpoint) {
        *lock(&self.informant) = Some(informant);
        self.refresh_due.notify_one();
    }

    pub(super) fn masters(&self) -> Vec<Arc<RedisNode>> {
        match &*self.view.borrow() {
            View::Known(map) => map.masters().to_vec(),
            _ => Vec::new(),
        }
    }

    /// Whether these members belong to the Cluster whose slots are in use.
    pub(super) fn is_current_cluster(&self, members: &Members) -> bool {
        matches!(&*self.view.borrow(), View::Known(map) if map.members.is_same_store(members))
    }

    pub(super) fn read_slots<'a>(&'a self, member: &'a Endpoint) -> BoxFuture<'a, Result<Slots, Fault>> {
        Box::pin(async move {
            let addresses = self.dialer.resolve(member).await?;
            self.read_slots_at(member, addresses).await
        })
    }

    /// Like [`read_slots_at`](Self::read_slots_at), but first waits for any running attempt to
    /// reconnect to the same server.
    pub(super) async fn read_slots_in_turn(
        &self,
        seed: &Endpoint,
        addresses: Vec<SocketAddr>,
    ) -> Result<Slots, Fault> {
        let master = self.masters().into_iter().find(|master| is_down_at(master, seed, &addresses));
        let _turn = match &master {
            Some(master) => Some(take_turn(master).await?),
            None => None,
        };

        self.read_slots_at(seed, addresses).await
    }

    /// As [`read_slots`](Self::read_slots), for a name that is resolved already.
    pub(super) fn read_slots_at<'a>(
        &'a self,
        member: &'a Endpoint,
        addresses: Vec<SocketAddr>,
    ) -> BoxFuture<'a, Result<Slots, Fault>> {
        Box::pin(async move {
            let config = self.config.at(member);
            let query = self.queries.send_to(
                &config,
                &self.dialer,
                addresses.clone(),
                "CLUSTER",
                Vec::new(),
                vec!["SLOTS".into()],
            );
            let (_, frame) = query.await?;
            let slots = Slots::read(&frame, member)?;

            if !self.is_current_cluster(&slots.members) {
                self.dialer.confirm(member, &addresses).await?;
            }
            Ok(slots)
        })
    }
}

/// Whether this master is down and is the only server that the seed leads to.
fn is_down_at(master: &RedisNode, seed: &Endpoint, addresses: &[SocketAddr]) -> bool {
    let server = master.server();
    let is_seed = server == *seed || (addresses.len() == 1 && is_among(&server, addresses));
    is_seed && master.state.connectivity.now().is_down()
}

/// Waits for a running reconnect attempt to finish. If that attempt got no response, fails with its
/// error, because waiting for a second timeout would delay a failover.
async fn take_turn(master: &RedisNode) -> Result<MutexGuard<'_, ()>, Fault> {
    if let Ok(turn) = master.state.turn.try_lock() {
        return Ok(turn);
    }

    let turn = master.state.turn.lock().await;
    match &*master.state.connectivity.now() {
        ConnectionState::Disconnected(failure) if !failure.cause.is_reaction() => Err(failure.clone()),
        _ => Ok(turn),
    }
}
