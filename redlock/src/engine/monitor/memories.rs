//! Creates markers, and begins and ends quarantines.

use std::time::Duration;

use super::{NodeMonitor, micros, new_incarnation};
use crate::engine::health::LoggedState;
use crate::id::{Instant, MemoryStatus};
use crate::node::{Mark, MarkRequest};
use crate::protocol::Trust;
use crate::protocol::safety::membership;
use crate::protocol::safety::restart::{self, Agreed, ConfigMismatch, ObservedNode, Step};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Creates markers, and begins and ends quarantines. `quarantine_over` says which quarantines were over before the
    /// nodes were asked. Returns whether there is a problem that needs another look soon.
    pub(super) async fn look_at_memories(
        &self,
        seen: &[ObservedNode],
        quarantine_over: &[bool],
        timeout: Duration,
    ) -> bool {
        let (judgement, roster) = self.health.with_list(self.driver.nodes(), seen, |list| {
            let judgement = membership::judge(self.health.wanted, list, &self.health.protections);
            let roster = membership::roster_to_spread(list, &judgement);
            (judgement, roster)
        });
        let agreed = judgement.agreed;
        let now = self.driver.env.now();
        let mut requests = Vec::new();
        let (mut odd, mut replaced) = (false, Vec::new());
        for (node, known) in self.driver.nodes().iter().enumerate() {
            let standing = seen[node].standing;
            let step = judgement.steps[node];
            self.log_state(node, known.address(), standing, judgement.exclusions[node]);
            odd |= !matches!(step, Step::Rest | Step::Confirm);
            if let Step::Foreign(ConfigMismatch::Replaced { theirs, .. }) = step {
                replaced.push(theirs);
            }
            // The node keeps its configuration unless a step changes it.
            let own = match standing {
                MemoryStatus::Marked(marker) => marker.charter,
                _ => agreed.ours,
            };
            let (charter, mark) = match step {
                Step::Rest | Step::Foreign(_) => continue,
                Step::Quarantine(charter) => {
                    let lasts = if self.health.protections.quarantine() {
                        self.health.quarantine
                    } else {
                        Duration::ZERO
                    };
                    (charter, Mark::Quarantine { incarnation: new_incarnation(self.driver), lasts })
                }
                Step::Join(charter) => (charter, Mark::Join),
                Step::Wait if agreed.marks.is_some() && self.is_endless(standing, known.clock(), now) => {
                    let lasts = self.health.quarantine;
                    (own, Mark::Quarantine { incarnation: new_incarnation(self.driver), lasts })
                }
                Step::Wait | Step::Confirm if !quarantine_over[node] => continue,
                Step::Wait | Step::Confirm => {
                    match self.admission(node, standing, (&judgement.seen, agreed), now) {
                        Some(mark) => (own, mark),
                        None => continue,
                    }
                }
            };
            requests.push((node, MarkRequest::new(charter, mark)));
        }
        if replaced.len() >= self.health.quorum.blocking() {
            self.health.note_replaced(replaced.into_iter().max());
        }
        if let Some(roster) = roster {
            self.spread(&roster, &judgement, &mut requests, timeout).await;
            // A request replaces the marker that is known when it is sent. Another client may have changed that.
            let standing = |node: usize| self.effective_standing(self.driver.nodes()[node].standing());
            requests.retain(|&(node, _)| standing(node) == seen[node].standing);
        }
        for error in self.driver.mark(requests, timeout).await {
            events::marker_not_changed(&error);
        }
        odd
    }

    /// How to admit a node whose quarantine is over, or how to make its provisional floor final. `None` if
    /// that is not possible yet.
    fn admission(
        &self,
        node: usize,
        standing: MemoryStatus,
        (seen, agreed): (&[ObservedNode], Agreed),
        now: Instant,
    ) -> Option<Mark> {
        let MemoryStatus::Marked(marker) = standing else { return None };
        let reading = self.driver.nodes()[node].clock();
        // A client whose node set is being replaced must not admit nodes.
        if agreed.marks.is_none() || !self.needs_floor(standing, reading, now) {
            return None;
        }
        let mut state = self.health.state();
        // Quarantine ends by the node's clock, so that clock must be trusted. Feed it the latest reading
        // first.
        if let Some(reading) = reading.filter(|_| self.health.is_watched(node)) {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }
        if self.health.is_watched(node) && state.clocks.trust(node, now) != Trust::Trusted {
            return None;
        }
        let known = state.nodes.get(node).map_or(0, |known| known.floor);
        let from_others = self.health.protections.fence_floor();
        if let Some(floor) = restart::floor(node, seen, self.health.quorum, agreed, from_others) {
            return Some(Mark::Admit { floor: floor.max(known) });
        }
        let after = if self.health.protections.late_admission() {
            self.health.wanted.max_ttl
        } else {
            Duration::ZERO
        };
        let is_late = reading?.at(now) >= marker.until.saturating_add(micros(after));
        // A floor that is derived from the time is only as good as the clock.
        if marker.provisional || !is_late || self.health.clock_too_far(&state.clocks, node, now).is_some() {
            return None;
        }
        if agreed.marks != Some(agreed.ours) && !self.health.protections.late_admission_in_change() {
            return None;
        }
        let floor = restart::provisional_floor(node, seen, agreed)?;
        Some(Mark::AdmitProvisionally { floor: floor.max(known), after })
    }

    /// Records the state of a node, and logs it once.
    fn log_state(
        &self,
        node: usize,
        address: &str,
        standing: MemoryStatus,
        exclusion: Option<ConfigMismatch>,
    ) {
        let mut state = self.health.state();
        let Some(known) = state.nodes.get_mut(node) else { return };
        if standing == MemoryStatus::Unknown {
            return;
        }
        known.mismatch = exclusion;
        if let (None, MemoryStatus::Marked(marker)) = (exclusion, standing) {
            known.history.observe(marker.incarnation);
        }
        let current = match (exclusion, standing) {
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
            LoggedState::Foreign(mismatch) => events::node_foreign(address, mismatch),
            LoggedState::Quarantined(_) => {
                self.driver.meters.quarantined(node);
                events::node_quarantined(address, self.health.quarantine);
            }
            // Do not log nodes that were in order from the start, or whose provisional floor became final.
            LoggedState::Admitted(_) if before.is_none() => {}
            LoggedState::Admitted(memory) if before == Some(LoggedState::AdmittedProvisionally(memory)) => {}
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
