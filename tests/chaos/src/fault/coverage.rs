//! Finds the faults that a run has left out, and the reasons.

use std::collections::{BTreeMap, BTreeSet};

use super::injection::{CUT_OFF, SPLIT};
use super::trial::{QUORUM_LOSS_KINDS, Trial};
use super::{ClientControl, FaultKind, Plan};
use crate::history::{Event, FaultId, Omission, OmissionReason, RunEvent, Target, nanos};

/// The faults without an effect so far. `unattempted` is the reason for one that applies, but has
/// never begun.
///
/// `program` is `None` for the built-in clients. They have no checklist, and cannot bypass a fault.
pub(crate) fn omissions(
    plan: &Plan,
    program: Option<&dyn ClientControl>,
    events: &[Event],
    unattempted: OmissionReason,
) -> Vec<Omission> {
    let coverage = Coverage::of(plan, events);
    let possible = Trial::all(plan);
    let mut trials: Vec<_> = plan.kinds.iter().copied().map(Trial::Kind).collect();
    if program.is_some() {
        trials.extend(possible.iter().filter(|trial| !matches!(trial, Trial::Kind(_))));
    }

    let mut omissions = Vec::new();
    for trial in trials {
        let reason = match coverage.best_state(trial) {
            Some(State::Effective) => continue,
            Some(State::Injected) if program.is_none() => continue,
            Some(State::Injected) => OmissionReason::NoEffect,
            Some(State::Failed) => OmissionReason::Failed,
            None if !possible.contains(&trial) => OmissionReason::NoTarget,
            None if program.is_some_and(|clients| lacks_release(trial, clients)) => OmissionReason::NoRelease,
            None => unattempted,
        };
        omissions.push(Omission { fault: trial.name().to_owned(), reason });
    }

    omissions
}

/// Whether the fault waits for a `leave`, which a permanent leader or a program without reports
/// never sends.
pub(super) fn lacks_release(trial: Trial, clients: &dyn ClientControl) -> bool {
    trial == Trial::Kind(FaultKind::LateRelease) && !clients.reports_releases()
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Failed,
    Injected,
    Effective,
}

#[derive(Default)]
pub(super) struct Coverage {
    attempts: Vec<(Trial, FaultId)>,
    states: BTreeMap<FaultId, State>,
    /// The node that each open fault makes unavailable to all clients.
    unavailable: BTreeMap<FaultId, usize>,
    /// The start of each open cut-off.
    cut_offs: BTreeMap<FaultId, u64>,
}

impl Coverage {
    pub(super) fn of(plan: &Plan, events: &[Event]) -> Self {
        let mut coverage = Self::default();
        for event in events {
            if let Event::Run { at, what } = event {
                coverage.record(plan, *at, what);
            }
        }
        coverage
    }

    pub(super) fn has_tested(&self, trial: Trial) -> bool {
        self.best_state(trial) == Some(State::Effective)
    }

    fn best_state(&self, trial: Trial) -> Option<State> {
        self.attempts.iter().filter(|(attempted, _)| *attempted == trial).map(|(_, id)| self.states[id]).max()
    }

    fn record(&mut self, plan: &Plan, at: u64, event: &RunEvent) {
        match event {
            RunEvent::Fault { id, kind, target, detail } => {
                let Ok(kind) = kind.parse() else { return };
                self.states.insert(*id, State::Injected);
                self.attempts.push((Trial::Kind(kind), *id));

                if detail.starts_with(SPLIT) {
                    self.attempts.push((Trial::Split, *id));
                } else if detail.starts_with(CUT_OFF) {
                    self.cut_offs.insert(*id, at);
                } else if let Target::Node(node) = target
                    && QUORUM_LOSS_KINDS.contains(&kind)
                {
                    self.record_unavailable(plan, *id, *node);
                }
            }
            RunEvent::Healed { id } => {
                self.unavailable.remove(id);

                let cut_at = self.cut_offs.remove(id);
                if cut_at.is_some_and(|cut_at| at - cut_at > nanos(plan.ttl)) {
                    self.attempts.push((Trial::CutOff, *id));
                }
            }
            RunEvent::TookEffect { id } => {
                self.states.insert(*id, State::Effective);
            }
            RunEvent::Evaded { id, .. } => {
                self.states.insert(*id, State::Injected);
            }
            RunEvent::Failed { id, .. } => {
                self.states.insert(*id, State::Failed);
            }
            _ => {}
        }
    }

    fn record_unavailable(&mut self, plan: &Plan, id: FaultId, node: usize) {
        self.unavailable.insert(id, node);

        let nodes: BTreeSet<_> = self.unavailable.values().collect();
        if 2 * nodes.len() >= plan.nodes {
            self.attempts.extend(self.unavailable.keys().map(|&id| (Trial::QuorumLoss, id)));
        }
    }
}
