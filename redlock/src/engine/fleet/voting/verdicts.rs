//! Passes probes and markers to `protocol::safety::verdict`, and carries out the effects on the
//! leases.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::deadline::before;
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::voting::restart_guard::known_states;
use crate::engine::fleet::{CheckState, Driver};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Identity, NodeError};
use crate::protocol::LostReason;
use crate::protocol::safety::membership::Judgement;
use crate::protocol::safety::process::Processes;
use crate::protocol::safety::restart::ObservedNode;

/// The pause before waiting for new servers to be vetted. Without it, an acquisition would retry in
/// a busy loop if a node's grants always appeared to come from a different server than its probes.
const MIN_PAUSE: Duration = Duration::from_millis(2);

impl Driver {
    /// Probes a node, and judges the server that replies.
    pub(crate) async fn probe(&self, node: usize) -> Result<Identity, NodeError> {
        let store = &self.nodes[node];
        let status = store.memory_status();
        let sent = self.env.now();

        let identity = Arc::clone(store).probe().await?;
        self.note_probe(node, &identity, status, sent);
        Ok(identity)
    }

    /// Records and judges the reply to a probe. The caller must capture `status_before` and `sent`
    /// before sending the probe, because the reply only confirms a marker that did not change in
    /// between.
    pub(crate) fn note_probe(
        &self,
        node: usize,
        identity: &Identity,
        status_before: MemoryStatus,
        sent: Instant,
    ) {
        // Flow control derives the node's initial window size from the round trip. The error of a
        // clock reading is half of its round trip.
        let store = &self.nodes[node];
        let round_trip = store.clock().map(|reading| reading.error().saturating_mul(2));
        self.dispatcher.note_probe(node, round_trip);

        // Schedule the preflight checks if the server process is new.
        self.checks.observe(node, Processes { ids: &identity.processes, incarnation: store.incarnation() });

        if let Some(restart_guard) = &self.restart_guard {
            let may_change_verdict = restart_guard.note_probe(node, &**store, identity, status_before, sent);
            if may_change_verdict {
                self.judge_promptly();
            }
        }

        // Probe again if the marker changed during this probe.
        self.request_probe(node);
    }

    /// Judges the known markers, without waiting for the monitor's next inspection.
    pub(crate) fn judge_promptly(&self) {
        // Only tests switch a protection off.
        if self.protections.judged_votes() {
            self.judge(&known_states(&self.nodes));
        }
    }

    /// Decides which nodes may vote, and applies the consequences to this client's leases. They all
    /// end if another fleet may have granted the same locks. Otherwise, if a new server has become
    /// a voter, they are renewed so that it gets their keys. Returns `None` without the restart
    /// guard.
    pub(crate) fn judge(&self, seen: &[ObservedNode]) -> Option<Judgement> {
        let restart_guard = self.restart_guard.as_ref()?;
        let now = self.env.now();

        let mut state = restart_guard.state();
        let (judgement, effects) = state.verdicts.judge(seen, now);
        if effects.ends_leases {
            // Do this while holding the mutex, so that a pending acquisition cannot succeed under
            // the new verdicts.
            restart_guard.void_acquisitions(&mut state, LostReason::OtherFleet);
        }
        drop(state);

        if effects.ends_leases {
            self.lose_leases(LostReason::OtherFleet);
        } else if effects.has_new_voter {
            self.restore_leases();
        }

        if effects.has_changed {
            restart_guard.wake.notify_one();
        }
        Some(judgement)
    }

    /// Ends every lease of this client as lost.
    pub(crate) fn lose_leases(&self, reason: LostReason) {
        if let Some(renewal) = self.renewal() {
            renewal.lose_all(reason);
        }
    }

    /// Renews all leases now, because a server lacks their keys. This is urgent, because `init`
    /// could end that server's quarantine at any time.
    pub(crate) fn restore_leases(&self) {
        let Some(renewal) = self.renewal() else { return };
        if self.protections.prompt_restore() {
            renewal.hasten(self.env.now());
        }
    }

    /// Requests a probe in the background, if the node's marker needs one.
    pub(crate) fn request_probe(&self, node: usize) {
        if self.needs_probe(node) {
            self.checks.request(node);
        }
    }

    fn needs_probe(&self, node: usize) -> bool {
        let status = self.nodes[node].memory_status();
        self.restart_guard
            .as_ref()
            .is_some_and(|restart_guard| restart_guard.state().verdicts.needs_probe(node, status))
    }

    /// Whether the server last seen at this address has passed the preflight checks, and its marker
    /// needs no further probe.
    pub(crate) fn is_vetted(&self, node: usize) -> bool {
        self.checks.state(node) == CheckState::Passed && !self.needs_probe(node)
    }

    /// Waits for new servers to be checked, if their grants could have completed a quorum in this
    /// round. Returns whether another round is worthwhile.
    pub(crate) fn await_new_servers<'a>(
        &'a self,
        round: &'a [NodeReport],
        deadline: Instant,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let mut unvetted = Vec::new();
            let mut may_grant = 0;
            for (node, report) in round.iter().enumerate() {
                match &report.vote {
                    NodeVote::Granted | NodeVote::Pending => may_grant += 1,
                    NodeVote::Failed(error) if rejection::awaits_vetting(error) => unvetted.push(node),
                    NodeVote::Failed(_) | NodeVote::Refused(_) => {}
                }
            }

            // Do not wait unless the round is short of a quorum, and the unvetted servers could
            // make up the difference.
            let needed = self.quorum.size().saturating_sub(may_grant);
            if needed == 0 || needed > unvetted.len() {
                return false;
            }

            self.env.sleep_until(self.env.now().saturating_add(MIN_PAUSE)).await;
            self.await_vetting(&unvetted, needed, deadline).await
        })
    }

    /// Waits until `needed` of these nodes are vetted. Returns whether they are by the deadline.
    pub(crate) async fn await_vetting(&self, nodes: &[usize], needed: usize, deadline: Instant) -> bool {
        loop {
            // Subscribe before checking, so that an attempt that ends in between is not missed.
            let attempted = self.checks.attempted.notified();
            let vetted = nodes.iter().filter(|&&node| self.is_vetted(node)).count();
            if vetted >= needed {
                return true;
            }

            // An unfit server needs an operator, so callers do not wait for it.
            let candidates = nodes.iter().filter(|&&node| !self.checks.is_unfit(node)).count();
            if candidates < needed {
                return false;
            }

            if before(&*self.env, Some(deadline), attempted).await.is_none() {
                return false;
            }
        }
    }
}
