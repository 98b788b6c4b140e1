//! Collects the evidence for [the rule](crate::protocol::safety::failover::succession) that a
//! master has no successor.
//!
//! The regular polls and checks usually keep the proof recent enough, at least for a shortened
//! validity. This module asks all sentinels only for a lock that needs a newer one, or for a master
//! that needs a marker.

use std::net::SocketAddr;
use std::time::Duration;

use super::{SentinelState, WaitFor, query_all, query_timeout};
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::redis::session::state::Session;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::id::Instant;
use crate::node::{Cause, NodeErrorKind};
use crate::protocol::safety::failover::Listing;
use crate::protocol::safety::failover::succession::proof_needed;

/// The pause after a round in which too few sentinels have named the master.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The pause between two lookups of the replicas' names.
const LOOKUP_PAUSE: Duration = Duration::from_secs(10);

/// The proof that the master has no successor, as far as one grant needs it.
#[derive(Clone, Copy)]
pub(super) struct NeededProof {
    /// A proof as of this instant covers the whole validity.
    as_of: Instant,
    /// The holder can spare the validity from now until this instant. Waiting for the grant uses
    /// that up, just as a deduction does.
    leeway_ends_at: Instant,
    /// The time that a new proof may take.
    patience: Duration,
    /// When to stop waiting for it. That is before the caller gives up, so that it learns why.
    /// `None` while the known proof is enough.
    give_up_at: Option<Instant>,
}

impl NeededProof {
    /// Returns `None` without the restart guard, because a successor then has no quarantine.
    pub(super) fn of(
        state: &SentinelState,
        session: &Session,
        ttl: Duration,
        leeway: Duration,
        request_states_max_ttl: bool,
        timeout: Duration,
    ) -> Option<Self> {
        let is_max_ttl_stated = request_states_max_ttl || state.node.config.is_max_ttl_stated;
        let now = state.node.env.now();
        let patience = timeout / 8 * 7;
        Some(Self {
            as_of: proof_needed(now, ttl, max_ttl(session)?, is_max_ttl_stated),
            leeway_ends_at: now.saturating_add(leeway),
            patience,
            give_up_at: Some(now.saturating_add(patience)),
        })
    }

    /// Whether a missing proof has had its time. A grant can use up its leeway while it waits for a
    /// replica. Nobody has asked for a new proof until then, so that time starts only now.
    pub(super) fn is_overdue(&mut self, now: Instant) -> bool {
        now >= *self.give_up_at.get_or_insert(now.saturating_add(self.patience))
    }
}

/// Returns the time to take off a grant's validity. If the proof is too old for the grant, asks for
/// newer evidence and returns `None`.
pub(super) fn prove(state: &SentinelState, needed: &mut NeededProof) -> Option<Duration> {
    let leeway = needed.leeway_ends_at.saturating_since(state.node.env.now());
    let mut succession = state.failover.succession();
    if let Some(deduction) = succession.evidence.deduction(needed.as_of, leeway, &state.node.protections) {
        succession.has_deducted |= !deduction.is_zero();
        needed.give_up_at = None;
        return Some(deduction);
    }

    succession.needed = succession.needed.max(needed.as_of);
    let misses_replica = succession.evidence.misses_replica();
    drop(succession);

    state.failover.proof_due.notify_one();
    if !misses_replica {
        state.failover.acks_due.notify_one();
    }
    None
}

/// Records the master's replicas and offset, and asks for whatever keeps them from counting.
pub(super) fn record_listing(
    state: &SentinelState,
    session: &Session,
    listing: &Listing<Endpoint>,
    offset: u64,
    now: Instant,
) {
    let max_ttl = max_ttl(session).unwrap_or(Duration::MAX);
    state.failover.succession().evidence.record_listing(listing, offset, max_ttl, now);

    if state.failover.misses_replica() {
        state.failover.lookup_due.notify_one();
    } else if !unwatched_replicas(state, session).is_empty() {
        state.failover.tenure_due.notify_one();
    }
}

/// The replicas that count only if the servers say how long they have been attached.
pub(super) fn unwatched_replicas(state: &SentinelState, session: &Session) -> Vec<Endpoint> {
    let Some(max_ttl) = max_ttl(session) else { return Vec::new() };
    let now = state.node.env.now();
    state.failover.succession().evidence.unwatched_replicas(max_ttl, now)
}

/// `None` without a marker. No lock needs a proof then.
fn max_ttl(session: &Session) -> Option<Duration> {
    Some(session.marker.marker()?.node_set.max_ttl)
}

/// Fails unless this server may get a new marker. In that case, asks the sentinels and the master
/// again.
pub(super) fn allow_marker(state: &SentinelState) -> Result<(), Fault> {
    if state.failover.succession().evidence.may_get_marker(&state.node.protections) {
        return Ok(());
    }

    state.failover.proof_due.notify_one();
    state.failover.checks.request(Duration::ZERO);

    let detail = format!(
        "its quarantine begins once more than half of the sentinels, and of those in addrs, name it as the master; {}",
        how_to_reach_sentinels(state)
    );
    Err(Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(Cause::TooFewSentinels))
}

/// The error for a grant or renewal whose proof has not arrived.
pub(super) fn refusal(state: &SentinelState) -> Fault {
    let detail = format!(
        "this master may have been replaced: fewer than half of the sentinels, or of those in addrs, have confirmed it \
         in time, and a replica is missing, is unannounced, has just returned or cannot be queried by this client; \
         {}. If they are only distant, raise nodeTimeout, or set maxExpiration 15 s above the TTL and any takeover delay",
        how_to_reach_sentinels(state)
    );
    Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(Cause::TooFewSentinels)
}

/// A reset during a partition makes the sentinels forget a former master that still grants locks.
const RESET_ADVICE: &str = "If some are gone, and you have checked that neither they nor a former master still \
                            run, run SENTINEL RESET on the others";

/// The advice for a client that reaches too few sentinels.
pub(super) fn how_to_reach_sentinels(state: &SentinelState) -> String {
    let succession = state.failover.succession();
    if succession.evidence.are_sentinels_below_quorum() {
        return format!(
            "a sentinel knows fewer sentinels than its quorum, so let it reach the others. If you have checked \
             that there are none, run `SENTINEL SET {} quorum 1`",
            state.master_name
        );
    }

    let size = succession.evidence.sentinels();
    if succession.roster.count(state.sentinels()) >= size {
        return format!("bring the sentinels back, or remove those that are gone from addrs. {RESET_ADVICE}");
    }

    format!(
        "there are {size} sentinels, so bring back any that are down, allow +info +sentinel|sentinels \
         +sentinel|myid on them, and let clients reach the addresses that they announce. Or stop all clients, and \
         list each sentinel in addrs. {RESET_ADVICE}"
    )
}

/// Asks all sentinels whenever evidence is missing. Completes if most of them name another master
/// than `current`.
pub(super) async fn ask_on_demand(state: &SentinelState, current: &Endpoint) -> Endpoint {
    loop {
        state.failover.proof_due.notified().await;
        let needed = state.failover.succession().needed;
        if has_enough_evidence(state, needed) {
            continue;
        }

        let wait = WaitFor::Proof(needed, query_timeout(state));
        let replies = query_all(state, false, wait).await;
        if let Some(successor) = replies.successor_of(current) {
            return successor;
        }
        if !has_enough_evidence(state, needed) {
            sleep(&*state.node.env, RETRY_PAUSE).await;
        }
    }
}

/// Resolves the replicas' host names while one of them seems to be missing.
pub(super) async fn look_up_replicas(state: &SentinelState) -> ! {
    loop {
        state.failover.lookup_due.notified().await;

        let replicas = state.failover.succession().evidence.replicas();
        join_all(replicas.iter().filter(|replica| replica.is_name()).map(|name| look_up(state, name))).await;
        sleep(&*state.node.env, LOOKUP_PAUSE).await;
    }
}

async fn look_up(state: &SentinelState, name: &Endpoint) {
    let Ok(addresses) = state.node.dialer.resolve(name).await else { return };

    let to_endpoint =
        |address: &SocketAddr| Endpoint { host: address.ip().to_string(), port: address.port() };
    let resolved = addresses.iter().map(to_endpoint).collect();
    state.failover.succession().evidence.record_lookup(name, resolved);
}

/// Whether neither a lock nor a marker is waiting for the sentinels.
pub(super) fn has_enough_evidence(state: &SentinelState, needed: Instant) -> bool {
    let is_proven = state.failover.succession().evidence.proves(needed, &state.node.protections);
    is_proven && !lacks_marker(state)
}

/// Whether the master needs a marker, and too few sentinels have named it for that.
fn lacks_marker(state: &SentinelState) -> bool {
    let is_marked =
        state.node.connectivity.now().session().is_some_and(|session| session.marker.marker().is_some());
    !is_marked && !state.failover.succession().evidence.may_get_marker(&state.node.protections)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::backend::redis::RedisConfig;
    use crate::backend::redis::tests::server::*;
    use crate::protocol::safety::failover::succession::Naming;

    /// The state of a client whose only sentinel has named the master at `START`.
    fn proven_at_start(env: &Arc<ManualEnv>) -> SentinelState {
        let config = RedisConfig::sentinel("main", [local(1).to_string()]).unwrap();
        let state = sentinel_state(&start_node(config, Arc::clone(env)));

        let mut succession = state.failover.succession();
        succession.evidence.record_listed_sentinels(1);
        succession.evidence.follow(vec![local(2)], START);
        succession.evidence.record_naming(Naming {
            sentinel: "a".to_owned(),
            is_listed: true,
            group_size: 1,
            quorum: None,
            master: local(2),
            replicas: None,
            asked_at: START,
        });
        drop(succession);
        state
    }

    #[tokio::test]
    async fn grant_that_uses_up_its_leeway_gets_time_for_a_new_proof() {
        let env = ManualEnv::new();
        let state = proven_at_start(&env);
        let mut needed = NeededProof {
            as_of: START + 2 * SECOND,
            leeway_ends_at: START + 3 * SECOND,
            patience: SECOND,
            give_up_at: Some(START + SECOND),
        };
        assert_eq!(prove(&state, &mut needed), Some(2 * SECOND));

        // The grant waits for a replica.
        env.advance(2 * SECOND);
        assert_eq!(prove(&state, &mut needed), None);

        assert!(!needed.is_overdue(START + 2 * SECOND));
        assert!(needed.is_overdue(START + 3 * SECOND));
    }
}
