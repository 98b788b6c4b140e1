//! Creates markers, and begins and ends quarantines.

use std::time::Duration;

use super::{LoggedState, NodeMonitor, micros, new_incarnation};
use crate::engine::driver::Driver;
use crate::id::{Instant, MemoryStatus};
use crate::node::{Mark, MarkRequest};
use crate::protocol::Trust;
use crate::protocol::restart::{self, Agreed, ConfigMismatch, ObservedNode, Step};
use crate::telemetry::events;

impl NodeMonitor {
    /// Creates markers, and begins and ends quarantines. `quarantine_over` says which quarantines were over before the
    /// nodes were asked. Returns whether there is a problem that needs another look soon.
    pub(super) async fn look_at_memories(
        &self,
        driver: &Driver,
        seen: &[ObservedNode],
        quarantine_over: &[bool],
        patience: Duration,
    ) -> bool {
        let has_epochs = self.protections.node_set_epoch();
        let agreed = restart::agree(self.wanted, seen, has_epochs);
        let steps = restart::steps(seen, agreed, has_epochs);
        let now = driver.env.now();
        let mut requests = Vec::new();
        let (mut odd, mut replaced) = (false, Vec::new());
        for (node, known) in driver.nodes().iter().enumerate() {
            let standing = seen[node].standing;
            let step = steps[node];
            self.log_state(driver, node, known.address(), standing, step);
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
                    let lasts = if self.protections.quarantine() { self.quarantine } else { Duration::ZERO };
                    (charter, Mark::Quarantine { incarnation: new_incarnation(driver), lasts })
                }
                Step::Join(charter) => (charter, Mark::Join),
                Step::Wait if agreed.marks.is_some() && self.is_endless(standing, known.clock(), now) => {
                    let lasts = self.quarantine;
                    (own, Mark::Quarantine { incarnation: new_incarnation(driver), lasts })
                }
                Step::Wait | Step::Confirm if !quarantine_over[node] => continue,
                Step::Wait | Step::Confirm => {
                    match self.admission(driver, node, standing, (seen, agreed), now) {
                        Some(mark) => (own, mark),
                        None => continue,
                    }
                }
            };
            requests.push((node, MarkRequest::new(charter, mark)));
        }
        if replaced.len() >= self.quorum.blocking() {
            self.note_replaced(replaced.into_iter().max());
        }
        for error in driver.mark(requests, patience).await {
            events::marker_not_changed(&error);
        }
        odd
    }

    /// How to admit a node whose quarantine is over, or how to make its provisional floor final. `None` if
    /// that is not possible yet.
    fn admission(
        &self,
        driver: &Driver,
        node: usize,
        standing: MemoryStatus,
        (seen, agreed): (&[ObservedNode], Agreed),
        now: Instant,
    ) -> Option<Mark> {
        let MemoryStatus::Marked(marker) = standing else { return None };
        let reading = driver.nodes()[node].clock();
        // A client whose node set is being replaced must not admit nodes.
        if agreed.marks.is_none() || !self.needs_floor(standing, reading, now) {
            return None;
        }
        let mut state = self.state();
        // Quarantine ends by the node's clock, so that clock must be trusted. Feed it the latest reading
        // first.
        if let Some(reading) = reading.filter(|_| self.is_watched(node)) {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }
        if self.is_watched(node) && state.clocks.trust(node, now) != Trust::Trusted {
            return None;
        }
        let known = state.nodes.get(node).map_or(0, |known| known.floor);
        let from_others = self.protections.fence_floor();
        if let Some(floor) = restart::floor(node, seen, self.quorum, agreed, from_others) {
            return Some(Mark::Admit { floor: floor.max(known) });
        }
        let after = if self.protections.late_admission() { self.wanted.max_ttl } else { Duration::ZERO };
        let is_late = reading?.at(now) >= marker.until.saturating_add(micros(after));
        // A floor that is derived from the time is only as good as the clock.
        if marker.provisional || !is_late || self.clock_too_far(&state.clocks, node, now).is_some() {
            return None;
        }
        let floor = restart::provisional_floor(node, seen, agreed)?;
        Some(Mark::AdmitProvisionally { floor: floor.max(known), after })
    }

    /// Records the state of a node, and logs it once.
    fn log_state(&self, driver: &Driver, node: usize, address: &str, standing: MemoryStatus, step: Step) {
        let mut state = self.state();
        let Some(known) = state.nodes.get_mut(node) else { return };
        if standing == MemoryStatus::Unknown {
            return;
        }
        known.mismatch = if let Step::Foreign(mismatch) = step { Some(mismatch) } else { None };
        let current = match (step, standing) {
            (Step::Foreign(mismatch), _) => LoggedState::Foreign(mismatch),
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
                driver.meters.quarantined(node);
                events::node_quarantined(address, self.quarantine);
            }
            // Do not log nodes that were in order from the start, or whose provisional floor became final.
            LoggedState::Admitted(_) if before.is_none() => {}
            LoggedState::Admitted(memory) if before == Some(LoggedState::AdmittedProvisionally(memory)) => {}
            LoggedState::AdmittedProvisionally(_) if before.is_none() => {}
            LoggedState::AdmittedProvisionally(_) => {
                driver.meters.admitted(node);
                events::node_admitted_provisionally(address);
            }
            LoggedState::Admitted(_) => {
                driver.meters.admitted(node);
                events::node_admitted(address);
            }
        }
    }
}
