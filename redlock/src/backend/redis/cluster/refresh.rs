//! Reads a Cluster's slot map at startup, and again whenever it may have changed.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{join, pending, select, select_all};

use super::identity::MemberIdentity;
use super::map::{SlotMap, View};
use super::seeds::{Seeds, Verdict};
use super::state::ClusterState;
use crate::backend::connection::reconnect::{ConnectionState, max_pause};
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::redis::RedisNode;
use crate::backend::redis::session::state::NodeState;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::env::lock;
use crate::id::Instant;
use crate::node::NodeErrorKind;
use crate::node::clock::NodeClock;

/// Runs until the node is dropped.
pub(super) async fn run(state: Arc<ClusterState>) {
    let seeds = state.config.named_hosts().map(|seed| follow_seed(&state, seed));
    join(follow_slots(&state), join_all(seeds)).await;
}

/// Requests a refresh whenever the seed's host name starts pointing to a different Cluster. The
/// connections to the masters would not notice that, because masters are usually addressed by IP.
async fn follow_seed(state: &ClusterState, seed: &Endpoint) {
    loop {
        state.dialer.until_moved(seed, Vec::new(), |_| is_same_cluster(state, seed)).await;
        state.request_refresh(seed.clone());
    }
}

async fn is_same_cluster(state: &ClusterState, seed: &Endpoint) -> Result<bool, Fault> {
    let slots = state.read_slots(seed).await?;
    Ok(state.is_current_cluster(&slots.members))
}

async fn follow_slots(state: &Arc<ClusterState>) {
    let mut seeds = Seeds::new(state);
    let mut failures: u32 = 0;
    let mut correction = None;

    loop {
        let verdict = match correction {
            Some(verdict) => verdict,
            None => query_members(state, &mut seeds).await,
        };
        let is_healthy = publish(state, verdict);
        failures = if is_healthy { 0 } else { failures.saturating_add(1) };

        correction = tokio::select! {
            biased;
            verdict = until_contradicted(state, &mut seeds) => Some(verdict),
            () = until_next_query(state, failures) => None,
        };
    }
}

/// Completes if a seed's late reply shows that the current Cluster must not be used.
async fn until_contradicted(state: &ClusterState, seeds: &mut Seeds<'_>) -> Verdict {
    while let Some(verdict) = seeds.next_verdict().await {
        let is_confirmed =
            matches!(&verdict, Verdict::Slots(slots) if state.is_current_cluster(&slots.members));
        if !is_confirmed {
            return verdict;
        }
    }
    pending().await
}

async fn until_next_query(state: &ClusterState, failures: u32) {
    // Wait for at least half of `max_pause`, so that the members are not queried constantly.
    let max_pause = max_pause(failures.saturating_add(1));
    let random = u32::try_from(state.env.jitter() % 1_000).unwrap_or(0);
    sleep(&*state.env, max_pause / 2 + max_pause / 2 * random / 1_000).await;

    // Without a slot map, retry after that pause. With one, also wait until a refresh is needed.
    if !state.masters().is_empty() {
        until_refresh_is_due(state).await;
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

/// Publishes the result of a query. Returns `true` if it produced a slot map in which no master is
/// down.
fn publish(state: &Arc<ClusterState>, verdict: Verdict) -> bool {
    let slots = match verdict {
        Verdict::Slots(slots) => slots,
        Verdict::Unknown(failure) => {
            publish_failure(state, failure);
            return false;
        }
        Verdict::Conflict(failure) => {
            publish_conflict(state, failure);
            return false;
        }
    };

    #[cfg(feature = "_tls")]
    if let Some(tls) = &state.dialer.tls {
        tls.aliases.set_reported(slots.names.clone());
    }

    state.record_members(&slots.members);

    // Reuse the node of each master that is still in the map, to keep its connection and its clock
    // estimate.
    let previous = state.masters();
    let map =
        SlotMap::new(slots, |address| match previous.iter().find(|master| master.server() == *address) {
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

fn publish_failure(state: &ClusterState, failure: Fault) {
    crate::telemetry::events::slots_unknown(&state.config.address(), &failure.to_string());

    state.view.send_if_modified(|view| {
        // Keep using the previous slot map, if there is one. Requests then get their errors from
        // the masters themselves.
        if matches!(view, View::Known(_)) {
            return false;
        }

        *view = View::Unknown(failure);
        true
    });
}

/// Discards the slot map after a conflict between the seeds, because other clients may be using a
/// different Cluster.
fn publish_conflict(state: &ClusterState, failure: Fault) {
    crate::telemetry::events::slots_unknown(&state.config.address(), &failure.to_string());

    for master in state.masters() {
        retire(state, &master);
    }
    state.view.send_replace(View::Unknown(failure));
}

fn start_master(state: &Arc<ClusterState>, master: &Endpoint) -> Arc<RedisNode> {
    let mut shared = NodeState::new(state.config.at(master), Arc::clone(&state.dialer), state.protections);
    // Most masters would reject the key with which preflight tests the permissions.
    shared.reads_ahead = false;

    let node = RedisNode::new(Arc::new(shared), Some(Arc::new(MemberIdentity::new(state))));
    node.start_connecting();
    node
}

/// Records how far a former master's clock may lag behind ours. That master gets no new requests,
/// but it may still run ones that were already sent.
fn retire(state: &ClusterState, master: &RedisNode) {
    let clock_lag = clock_lag(&master.node_clock(), state.env.now());
    let mut retired_lag_micros = lock(&state.retired_lag_micros);
    *retired_lag_micros = clock_lag.max(*retired_lag_micros);
}

/// Closes the connection to a former master that has stopped replying. This fails its pending
/// requests, so that their callers can move on to the new master.
fn close_if_silent(master: &RedisNode) {
    if !master.state.ttls.is_silence_excused() {
        return;
    }

    let Ok(session) = master.session() else { return };
    let detail = "it does not reply, and the Cluster has replaced it";
    session.connection.close(Fault::not_applied(NodeErrorKind::Unreachable, detail));
}

/// How much later a deadline may pass on the node's clock than on ours, in microseconds.
fn clock_lag(clock: &NodeClock, now: Instant) -> u64 {
    let Some(settled_after) = clock.settled_after(now) else { return 0 };

    // An unknown clock may be behind by any amount.
    settled_after.saturating_sub(clock.at(now).unwrap_or(0))
}

/// Queries the slot map, first from the member that reported the latest change, and then from the
/// connected masters. Falls back to the seeds if all of them fail or one reports a different
/// Cluster, because only the seeds together may move this client to another Cluster.
async fn query_members(state: &ClusterState, seeds: &mut Seeds<'_>) -> Verdict {
    // Drop earlier queries to the seeds, because their replies could be older than the one we are
    // about to get.
    seeds.cancel();

    for member in known_members(state) {
        let Ok(slots) = state.read_slots(&member).await else { continue };
        if !state.is_current_cluster(&slots.members) {
            break;
        }
        return Verdict::Slots(slots);
    }

    seeds.compare().await
}

fn known_members(state: &ClusterState) -> Vec<Endpoint> {
    let mut members: Vec<Endpoint> = Vec::new();
    members.extend(lock(&state.informant).take());

    for master in state.masters() {
        // Skip silent masters. They may still count as connected, and would delay the query by a
        // whole timeout.
        let is_connected = master.state.connectivity.now().session().is_some();
        let is_replying = is_connected && !master.state.ttls.is_silence_excused();
        if is_replying && !members.contains(&master.server()) {
            members.push(master.server());
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::connection::fixture::ManualEnv;
    use crate::backend::redis::cluster::tests::{pair, start};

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

    #[tokio::test]
    async fn late_reply_of_a_seed_does_not_overrule_a_newer_map() {
        let [first, second] = pair().await;
        let state = Arc::clone(&start(&[&first, &second], ManualEnv::new()).state);
        let mut seeds = Seeds::new(&state);

        // The first seed's reply lists the second seed, so `compare` returns while the second query
        // is still running.
        publish(&state, seeds.compare().await);
        state.request_refresh(first.address.clone());
        query_members(&state, &mut seeds).await;

        assert!(seeds.next_verdict().await.is_none());
    }
}
