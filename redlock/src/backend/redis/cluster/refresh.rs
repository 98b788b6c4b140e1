//! Reads the slots of a Cluster at the beginning, and whenever they may have changed.

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::{join, pending, select, select_all};
use tokio::sync::{Notify, watch};

use super::map::{Range, SlotMap, View, read};
use crate::backend::common::dial::Dialer;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::{Failure, permanent_kind};
use crate::backend::common::reconnect::{ConnectionState, max_pause};
use crate::backend::common::task::sleep;
use crate::backend::redis::RedisNode;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::topology_query::TopologyQueries;
use crate::compact::join_all;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::node::clock::NodeClock;
use crate::protections::Protections;

/// The state that the node and its task share.
pub(super) struct ClusterState {
    pub(super) config: RedisConfig,
    pub(super) dialer: Arc<Dialer>,
    pub(super) queries: TopologyQueries,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    pub(super) seeds: Vec<Endpoint>,
    pub(super) view: watch::Sender<View>,
    /// Notifies the task that the slots may have changed.
    pub(super) refresh_due: Notify,
    /// The member that knows of the latest change.
    pub(super) informant: Mutex<Option<Endpoint>>,
    /// The clocks of former masters may be behind ours. Their deadlines may pass this much later, in
    /// microseconds.
    pub(super) retired_lag_micros: Mutex<u64>,
}

impl ClusterState {
    /// Requests a refresh of the slots, which queries this member first.
    pub(super) fn request_refresh(&self, informant: Endpoint) {
        *lock(&self.informant) = Some(informant);
        self.refresh_due.notify_one();
    }

    fn masters(&self) -> Vec<Arc<RedisNode>> {
        match &*self.view.borrow() {
            View::Known(map) => map.masters().to_vec(),
            _ => Vec::new(),
        }
    }
}

/// Runs until the node is dropped.
pub(super) async fn run(state: Arc<ClusterState>) {
    let seeds = state.config.topology.named_hosts().map(|seed| follow_seed(&state, seed));
    join(follow_slots(&state), join_all(seeds)).await;
}

/// Reads the slots from a seed whose name has moved to another Cluster. Masters are mostly known by their IP
/// addresses, so their own connections would not notice.
async fn follow_seed(state: &ClusterState, seed: &Endpoint) {
    loop {
        state.dialer.until_moved(seed, Vec::new(), |_| is_same_cluster(state, seed)).await;
        state.request_refresh(seed.clone());
    }
}

/// Whether the seed names any of the known masters.
async fn is_same_cluster(state: &ClusterState, seed: &Endpoint) -> Result<bool, Failure> {
    let ranges = read_slots(state, seed).await?;
    let masters = state.masters();
    Ok(ranges.iter().any(|range| masters.iter().any(|master| master.server() == range.master)))
}

async fn follow_slots(state: &ClusterState) {
    let mut failures: u32 = 0;
    loop {
        let is_healthy = refresh(state).await;
        failures = if is_healthy { 0 } else { failures.saturating_add(1) };

        // The pause is at least half of its limit, so that members are not queried all the time.
        let max_pause = max_pause(failures.saturating_add(1));
        let random = u32::try_from(state.env.jitter() % 1_000).unwrap_or(0);
        sleep(&*state.env, max_pause / 2 + max_pause / 2 * random / 1_000).await;

        // Until there is a map, the next attempt needs no reason.
        if is_healthy || !state.masters().is_empty() {
            until_refresh_is_due(state).await;
        }
    }
}

/// Completes when a refresh is requested, or a master fails.
async fn until_refresh_is_due(state: &ClusterState) {
    let masters = state.masters();
    let any_failing = async {
        if masters.is_empty() {
            return pending().await;
        }
        select_all(masters.iter().map(|master| until_failing(master).boxed())).await;
    };
    select(std::pin::pin!(state.refresh_due.notified()), std::pin::pin!(any_failing)).await;
}

/// Completes when a master is down or silent.
async fn until_failing(master: &RedisNode) {
    tokio::select! {
        biased;
        _ = master.state.connectivity.wait_for(ConnectionState::is_down) => {}
        () = master.state.ttls.until_silence_is_excused() => {}
    }
}

/// Reads the slots and publishes them. Returns whether that has succeeded, and no master is down.
async fn refresh(state: &ClusterState) -> bool {
    let ranges = match query_members(state).await {
        Ok(ranges) => ranges,
        Err(failure) => {
            publish_failure(state, failure);
            return false;
        }
    };

    // A master that stays keeps its node, with its connection and its clock.
    let previous = state.masters();
    let map =
        SlotMap::new(ranges, |address| match previous.iter().find(|master| master.server() == *address) {
            Some(known) => Arc::clone(known),
            None => start_master(state, address),
        });

    for master in &previous {
        let stays = map.masters().iter().any(|current| Arc::ptr_eq(current, master));
        if !stays {
            retire(state, master);
            close_if_silent(master);
        }
    }

    let is_any_down = map.masters().iter().any(|master| master.state.connectivity.now().is_down());
    state.view.send_replace(View::Known(Arc::new(map)));
    !is_any_down
}

fn publish_failure(state: &ClusterState, failure: Failure) {
    crate::telemetry::events::slots_unknown(&state.config.address(), &failure.detail);

    state.view.send_if_modified(|view| {
        // The known slots stay. The masters themselves report what is wrong with them.
        if matches!(view, View::Known(_)) {
            return false;
        }

        *view = View::Unknown(failure);
        true
    });
}

fn start_master(state: &ClusterState, master: &Endpoint) -> Arc<RedisNode> {
    let config = state.config.at(master);
    RedisNode::launch(config, Arc::clone(&state.dialer), Arc::clone(&state.env), state.protections)
}

/// Notes how far the clock of a former master may be behind ours. It gets no new requests, but may still run
/// old ones.
fn retire(state: &ClusterState, master: &RedisNode) {
    let clock_lag = clock_lag(&master.node_clock(), state.env.now());
    let mut retired_lag_micros = lock(&state.retired_lag_micros);
    *retired_lag_micros = clock_lag.max(*retired_lag_micros);
}

/// Fails the requests that wait for a silent former master, so that their callers turn to its successor.
fn close_if_silent(master: &RedisNode) {
    if !master.state.ttls.is_silence_excused() {
        return;
    }

    let Ok(session) = master.session() else { return };
    let detail = "it does not reply, and the Cluster has replaced it";
    session.connection.close(Failure::new(NodeErrorKind::Unreachable, detail));
}

/// How much later, in microseconds, deadlines may pass by the node's clock than by ours.
fn clock_lag(clock: &NodeClock, now: Instant) -> u64 {
    let Some(settled_after) = clock.settled_after(now) else { return 0 };

    // An unknown clock may be behind by any amount.
    settled_after.saturating_sub(clock.at(now).unwrap_or(0))
}

/// Asks the member that knows of the latest change first, then connected masters, then the seeds. The first
/// reply counts.
async fn query_members(state: &ClusterState) -> Result<Vec<Range<Endpoint>>, Failure> {
    let mut members: Vec<Endpoint> = Vec::new();
    members.extend(lock(&state.informant).take());
    for master in state.masters() {
        // A silent master may still count as connected, and would delay the query by a whole timeout.
        let is_connected = master.state.connectivity.now().session().is_some();
        if is_connected && !master.state.ttls.is_silence_excused() {
            members.push(master.server());
        }
    }
    members.extend(state.seeds.iter().cloned());

    let mut failed: Vec<(Endpoint, Failure)> = Vec::new();
    for member in members {
        // A member can be in the list several times.
        if failed.iter().any(|(queried, _)| *queried == member) {
            continue;
        }

        match read_slots(state, &member).await {
            Ok(ranges) => return Ok(ranges),
            Err(failure) => failed.push((member, failure)),
        }
    }
    Err(no_map(&failed))
}

async fn read_slots(state: &ClusterState, member: &Endpoint) -> Result<Vec<Range<Endpoint>>, Failure> {
    let frame =
        state.queries.send(&state.config.at(member), &state.dialer, "CLUSTER", vec!["SLOTS".into()]).await?;
    let ranges = read(&frame, member)?;
    #[cfg(feature = "_tls")]
    if let Some(tls) = &state.dialer.tls {
        tls.aliases.set_reported(super::map::names(&frame, member));
    }
    Ok(ranges)
}

/// The failure after every member has failed to report the slots.
fn no_map(failed: &[(Endpoint, Failure)]) -> Failure {
    let alone = failed.iter().find(|(_, failure)| failure.detail.contains("cluster support disabled"));
    if let Some((member, _)) = alone {
        let detail = format!(
            "{member} is not a member of a Redis Cluster (cluster_enabled:0), which cluster = true or \
             several addrs ask for; independent masters belong in [lock.redlock]: nodes = [...], or \
             LocksBuilder::nodes"
        );
        return Failure::new(NodeErrorKind::Unsupported, detail);
    }
    let kind = permanent_kind(failed.iter().map(|(_, failure)| failure.kind));
    let details: Vec<_> =
        failed.iter().map(|(member, failure)| format!("{member}: {}", failure.detail)).collect();
    let detail = format!("no member of the Cluster reports the slot map: {}", details.join("; "));
    Failure::new(kind.unwrap_or(NodeErrorKind::Unreachable), detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(kind: NodeErrorKind, detail: &str) -> (Endpoint, Failure) {
        (Endpoint { host: "h".to_owned(), port: 1 }, Failure::new(kind, detail))
    }

    #[test]
    fn backward_clock_step_delays_deadlines() {
        let at = |micros: u64| Instant::from_nanos(micros * 1_000);
        let mut clock = NodeClock::default();
        clock.sample(60_000_000, at(0), at(0));
        assert_eq!(clock_lag(&clock, at(5)), 0, "no deadline was ever stated");
        assert!(clock.deadline(at(0)).is_some());
        assert_eq!(clock_lag(&clock, at(5)), 0);
        clock.sample(1_000_000, at(0), at(0));
        assert_eq!(clock_lag(&clock, at(5)), 59_000_000);
        clock.begin_anew();
        assert!(clock_lag(&clock, at(5)) > 59_000_000, "for ever, as far as we know");
    }

    #[test]
    fn server_without_cluster_support_gets_advice() {
        let refused = "the server refused CLUSTER: ERR This instance has cluster support disabled";
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let failure = no_map(&[unreachable, failed(NodeErrorKind::Protocol, refused)]);
        assert_eq!(failure.kind, NodeErrorKind::Unsupported);
        assert!(failure.detail.contains("[lock.redlock]"), "{}", failure.detail);
    }

    #[test]
    fn permanent_error_outranks_a_transient_one() {
        let unreachable = failed(NodeErrorKind::Unreachable, "connection refused");
        let denied = failed(NodeErrorKind::Denied, "NOAUTH");
        assert_eq!(no_map(&[unreachable.clone(), denied]).kind, NodeErrorKind::Denied);
        let failure = no_map(&[unreachable]);
        assert_eq!(failure.kind, NodeErrorKind::Unreachable);
        assert_eq!(failure.detail, "no member of the Cluster reports the slot map: h:1: connection refused");
    }
}
