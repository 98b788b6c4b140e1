//! Collects the evidence for [the rule](crate::protocol::safety::failover::succession) that a
//! master has no successor.
//!
//! The regular polls and checks usually keep the proof recent enough. This module asks all
//! sentinels only for a lock that needs a newer one, or for a master that needs a marker.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;

use super::{WaitFor, query_all, query_timeout};
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::backend::common::task::sleep;
use crate::backend::redis::session::state::NodeState;
use crate::id::Instant;
use crate::node::{Cause, NodeErrorKind};

/// The pause after a round in which no majority has named the master.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause between two lookups of the replicas' names.
const LOOKUP_PAUSE: Duration = Duration::from_secs(10);

/// Whether the master had no successor at `needed`. If that is unknown, asks for newer evidence.
pub(super) fn prove(state: &NodeState, needed: Instant) -> bool {
    let mut succession = state.failover.succession();
    if succession.evidence.proves(needed, &state.protections) {
        return true;
    }

    succession.needed = succession.needed.max(needed);
    let misses_replica = succession.evidence.misses_replica();
    drop(succession);

    state.failover.proof_due.notify_one();
    if !misses_replica {
        state.failover.acks_due.notify_one();
    }
    false
}

/// Fails unless this server may get a new marker. In that case, asks the sentinels again.
pub(crate) fn allow_marker(state: &NodeState) -> Result<(), Failure> {
    if !state.config.topology.has_sentinels() {
        return Ok(());
    }
    if state.failover.succession().evidence.may_get_marker(&state.protections) {
        return Ok(());
    }

    state.failover.proof_due.notify_one();
    let detail = "its quarantine begins once more than half of the listed sentinels name it as the master; \
         bring the other sentinels back, or remove those that are gone from the list";
    Err(Failure::new(NodeErrorKind::NotReady, detail).with_cause(Cause::TooFewSentinels))
}

/// The error for a grant or renewal whose proof has not arrived.
pub(super) fn refusal() -> Failure {
    let detail = "this master may have been replaced: not every replica is known to receive its writes, and fewer than \
         half of the listed sentinels have confirmed it in time; bring back the sentinels, or all replicas (which \
         needs replica-announced yes). If they \
         are only distant, raise nodeTimeout, or keep the TTL 15 s below maxExpiration";
    Failure::new(NodeErrorKind::NotReady, detail).with_cause(Cause::TooFewSentinels)
}

/// Asks all sentinels whenever evidence is missing. Completes if most of them name another master
/// than `current`.
pub(super) async fn ask_on_demand(
    state: &NodeState,
    master_name: &str,
    sentinels: &[Endpoint],
    current: &Endpoint,
) -> Endpoint {
    loop {
        state.failover.proof_due.notified().await;
        let needed = state.failover.succession().needed;
        if has_enough_evidence(state, needed) {
            continue;
        }

        let wait = WaitFor::Proof(needed, query_timeout(state));
        match query_all(state, master_name, sentinels, false, wait).await.named_by_majority() {
            Some(master) if master == *current => {}
            Some(successor) => return successor,
            // Half of the sentinels are enough for a proof.
            None if has_enough_evidence(state, needed) => {}
            None => sleep(&*state.env, RETRY_PAUSE).await,
        }
    }
}

/// Resolves the replicas' host names while one of them seems to be missing.
pub(super) async fn look_up_replicas(state: &NodeState) -> ! {
    loop {
        state.failover.lookup_due.notified().await;

        let replicas = state.failover.succession().evidence.replicas();
        join_all(replicas.iter().filter(|replica| replica.is_name()).map(|name| look_up(state, name))).await;
        sleep(&*state.env, LOOKUP_PAUSE).await;
    }
}

async fn look_up(state: &NodeState, name: &Endpoint) {
    let Ok(addresses) = state.dialer.resolve(name).await else { return };

    let to_endpoint =
        |address: &SocketAddr| Endpoint { host: address.ip().to_string(), port: address.port() };
    let resolved = addresses.iter().map(to_endpoint).collect();
    state.failover.succession().evidence.record_lookup(name, resolved);
}

/// Whether neither a lock nor a marker is waiting for the sentinels.
pub(super) fn has_enough_evidence(state: &NodeState, needed: Instant) -> bool {
    let is_proven = state.failover.succession().evidence.proves(needed, &state.protections);
    is_proven && !lacks_marker(state)
}

/// Whether the master needs a marker, and too few sentinels have named it for that.
fn lacks_marker(state: &NodeState) -> bool {
    let is_marked =
        state.connectivity.now().session().is_some_and(|session| session.marker.marker().is_some());
    !is_marked && !state.failover.succession().evidence.may_get_marker(&state.protections)
}
