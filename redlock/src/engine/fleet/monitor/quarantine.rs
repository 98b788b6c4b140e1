//! Creates markers, and begins and ends quarantines.

use std::time::Duration;

use super::{NodeMonitor, new_incarnation};
use crate::engine::fleet::voting::health::LoggedState;
use crate::id::{Instant, Mark, MarkRequest, MemoryStatus};
use crate::protocol::Trust;
use crate::protocol::safety::membership;
use crate::protocol::safety::restart::{ConfigMismatch, NodeTiming, ObservedNode, RestartGuard, Step};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Creates markers, and begins and ends quarantines. `quarantine_over` says which quarantines were over before the
    /// nodes were probed. Returns whether there is a problem that needs another inspection soon.
    pub(super) async fn inspect_markers(
        &self,
        seen: &[ObservedNode],
        quarantine_over: &[bool],
        timeout: Duration,
    ) -> bool {
        let Some(judgement) = self.driver.judge(seen) else { return false };
        let roster = membership::roster_to_spread(&self.health.state().verdicts.list(seen), &judgement);
        let now = self.driver.env.now();
        let mut founding = self.health.usage.take_founding_incarnation(self.health.guard.wanted.fleet);
        let mut requests = Vec::new();
        let (mut has_problem, mut replaced) = (false, Vec::new());
        for (node, known) in self.driver.nodes().iter().enumerate() {
            let status = seen[node].status;
            let step = judgement.steps[node];
            self.log_state(node, known.address(), status, judgement.exclusions[node]);
            has_problem |= !matches!(step, Step::Rest | Step::Confirm);
            if let Step::Foreign(ConfigMismatch::Replaced { theirs, .. }) = step {
                replaced.push(theirs);
            }
            let timing = self.timing(node, quarantine_over[node], now);
            let fresh = || founding.take().unwrap_or_else(|| new_incarnation(self.driver));
            let request = self.health.guard.next_mark(node, status, &judgement, timing, fresh);
            let floor = judgement.agreed.marks.map(|_| self.health.state().verdicts.token_floor(node));
            let request = request.or_else(|| RestartGuard::raise_floor(status, floor?));
            requests.extend(request.map(|request| (node, request)));
        }
        if replaced.len() >= self.health.guard.quorum.blocking() {
            self.health.note_replaced(replaced.into_iter().max());
        }
        // Our addresses in the roster would tell other clients that the new fleet was founded in place.
        let is_new_marker = |(_, request): &(usize, MarkRequest)| !matches!(request.mark, Mark::Raise { .. });
        let may_spread = !self.health.state().verdicts.is_waiting(now) || requests.iter().any(is_new_marker);
        if let Some(roster) = roster.filter(|_| may_spread) {
            self.spread(&roster, &judgement, &mut requests, timeout).await;
            // A request replaces the marker that is known when it is sent. Another client may have changed that.
            let status = |node: usize| self.health.guard.effective(self.driver.nodes()[node].standing());
            requests.retain(|&(node, _)| status(node) == seen[node].status);
        }
        for error in self.driver.mark(requests, timeout).await {
            events::marker_not_changed(&error);
        }
        has_problem
    }

    /// The state of a node's clock. A quarantine that is over is judged by the latest reading.
    fn timing(&self, node: usize, was_due: bool, now: Instant) -> NodeTiming {
        let (reading, is_watched) = (self.driver.nodes()[node].clock(), self.health.is_watched(node));
        let mut state = self.health.state();
        if let Some(reading) = reading.filter(|_| is_watched && was_due) {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }
        NodeTiming {
            time: reading.map(|reading| reading.at(now)),
            was_due,
            is_trusted: !is_watched || state.clocks.trust(node, now) == Trust::Trusted,
            is_too_far: self.health.guard.clock_too_far(&state.clocks, node, now).is_some(),
            min_floor: state.nodes[node].min_floor,
        }
    }

    /// The rest of a quarantine, which another client may have begun. It is rounded up to the next millisecond.
    fn remaining_quarantine(&self, node: usize, status: MemoryStatus) -> Duration {
        let time = self.time_of(node, self.driver.env.now());
        let Some((marker, time)) = status.marker().zip(time) else {
            return self.health.guard.quarantine;
        };

        let micros = marker.until.saturating_sub(time);
        Duration::from_millis(micros / 1_000 + 1)
    }

    /// Logs each state of a node once.
    fn log_state(&self, node: usize, address: &str, status: MemoryStatus, exclusion: Option<ConfigMismatch>) {
        let mut state = self.health.state();
        let Some(known) = state.nodes.get_mut(node) else { return };
        if status == MemoryStatus::Unknown {
            return;
        }
        let current = match (exclusion, status) {
            (Some(mismatch), _) => LoggedState::Foreign(mismatch),
            (_, MemoryStatus::Marked(marker)) if marker.floor.is_none() => {
                LoggedState::Quarantined(marker.incarnation)
            }
            (_, MemoryStatus::Marked(marker)) if marker.provisional => {
                LoggedState::AdmittedProvisionally(marker.incarnation)
            }
            (_, MemoryStatus::Marked(marker)) => LoggedState::Admitted(marker.incarnation),
            _ => return,
        };
        let before = known.logged.replace(current);
        drop(state);
        if before == Some(current) {
            return;
        }
        match current {
            LoggedState::Foreign(mismatch) => {
                events::node_foreign(address, self.health.error(node, &address.into(), mismatch).detail)
            }
            LoggedState::Quarantined(_) => {
                self.driver.meters.quarantined(node);
                events::node_quarantined(address, self.remaining_quarantine(node, status));
            }
            // Do not log nodes that were in order from the start, or whose provisional floor became final.
            LoggedState::Admitted(_) if before.is_none() => {}
            LoggedState::Admitted(incarnation)
                if before == Some(LoggedState::AdmittedProvisionally(incarnation)) => {}
            LoggedState::AdmittedProvisionally(_) if before.is_none() => {}
            LoggedState::AdmittedProvisionally(_) => {
                self.driver.meters.admitted(node);
                events::node_admitted_provisionally(address);
            }
            LoggedState::Admitted(_) => {
                self.driver.meters.admitted(node);
                events::node_admitted(address);
            }
        }
    }
}
