//! Passes probes and markers to `protocol::safety::verdict`, and carries out the effects on the
//! leases.

use std::sync::Arc;

use crate::engine::fleet::voting::restart_guard::known_states;
use crate::engine::fleet::{CheckState, Driver};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Identity, NodeError};
use crate::protocol::LostReason;
use crate::protocol::safety::membership::Judgement;
use crate::protocol::safety::process::Processes;
use crate::protocol::safety::restart::ObservedNode;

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
        if let Some(leases) = self.leases() {
            leases.lose_all(reason);
        }
    }

    /// Renews all leases now, because a server lacks their keys. This is urgent, because `init`
    /// could end that server's quarantine at any time.
    pub(crate) fn restore_leases(&self) {
        let Some(leases) = self.leases() else { return };
        if self.protections.prompt_restore() {
            leases.hasten(self.env.now());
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
}
