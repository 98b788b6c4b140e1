//! Finds the cause of a violation in the trace.

mod expiry;
mod liveness;
mod missing_key;
mod overlap;
mod period;
mod quorum;
mod stale_reply;
mod token;
mod validity;

use std::collections::BTreeSet;

use super::keys::StoredKey;
use super::timeline::Hold;
use super::trace::{Access, Trace};
use super::{Cause, CauseKind};
use crate::history::Workload;
use crate::oracle::{Rule, Violation};
use crate::text::between;

#[derive(Default)]
pub(super) struct Finding {
    pub(super) cause: Option<Cause>,
    pub(super) notes: Vec<String>,
    /// The indices of the exchanges that the cause rests on.
    pub(super) evidence: BTreeSet<usize>,
}

impl Finding {
    fn new<'t>(kind: CauseKind, text: String, evidence: impl IntoIterator<Item = &'t Access<'t>>) -> Self {
        let evidence = evidence.into_iter().map(|access| access.index).collect();
        Self { cause: Some(Cause { kind, text }), notes: Vec::new(), evidence }
    }

    fn add_evidence<'t>(&mut self, accesses: impl IntoIterator<Item = &'t Access<'t>>) {
        self.evidence.extend(accesses.into_iter().map(|access| access.index));
    }
}

pub(super) fn find<'t>(
    trace: &'t Trace<'t>,
    violation: &Violation,
    holds: &[Hold<'t>],
    keys: &[StoredKey],
) -> Finding {
    if trace.exchanges.is_empty() {
        return Finding::default();
    }

    // A missing command could be the cause.
    let (at, _) = violation.span;
    if holds.len() == 2 && !trace.is_complete_since(at.saturating_sub(trace.timeline.ttl)) {
        let note = "the clients sent too many commands to keep those of this time".to_owned();
        return Finding { notes: vec![note], ..Finding::default() };
    }

    let is_program = trace.timeline.run.workload != Workload::BuiltIn;
    let finding = match (violation.rule, holds) {
        (Rule::Liveness, []) if is_program => Some(liveness::find(trace, violation, keys)),
        (Rule::MutualExclusion, &[first, second]) => overlap::find(trace, [first, second], at),
        (Rule::OncePerPeriod, &[first, second]) => period::find(trace, first, second),
        (Rule::TokenOrder, &[earlier, later]) => token::find(trace, earlier, later),
        _ => None,
    };

    finding.unwrap_or_default()
}

/// The time between two events, in words. `None` if their order is the reverse, which refutes the
/// cause.
fn elapsed(from: u64, to: u64) -> Option<String> {
    if from > to {
        return None;
    }

    Some(between(from, to))
}

/// Names the nodes of some accesses, such as `nodes 0, 1 and 3`.
fn nodes(nodes: impl IntoIterator<Item = usize>) -> String {
    let sorted: BTreeSet<_> = nodes.into_iter().collect();
    let numbers: Vec<_> = sorted.iter().map(usize::to_string).collect();

    match numbers.split_last() {
        Some((last, [])) => format!("node {last}"),
        Some((last, others)) => format!("nodes {} and {last}", others.join(", ")),
        None => "no node".to_owned(),
    }
}
