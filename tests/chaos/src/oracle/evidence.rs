//! Counts how often each rule was put to the test. A rule without evidence has not passed.

use super::indexed::{Fault, Hold, IndexedHistory};
use super::{Figures, Rule, RuleResult, Status, Violation};
use crate::fault::FaultKind;
use crate::history::{ProgramRun, Run, Workload, from_millis};
use crate::text::count;

/// The pairs of successive holds in which a lock passed to a competing client while a fault was in
/// effect.
pub(super) fn handovers<'s, 'h>(run: &Run, indexed: &'s IndexedHistory<'h>) -> Vec<[&'s Hold<'h>; 2]> {
    let faults = indexed.effective_faults().map(|fault| (fault.at, end_of_effect(run, indexed, fault)));
    let faults = Intervals::new(faults.collect());

    let mut handovers = Vec::new();
    for holds in indexed.by_name().values() {
        for (&first, &next) in holds.iter().zip(&holds[1..]) {
            let is_after_faults =
                indexed.faults_repaired.is_some_and(|repaired| next.acquired_at >= repaired);
            let is_under_fault = !is_after_faults && faults.overlap(first.acquired_at, next.acquired_at);

            if is_under_fault && could_conflict(first, next) {
                handovers.push([first, next]);
            }
        }
    }

    handovers
}

/// Whether a wrong lock could have let two successive holds violate mutual exclusion.
fn could_conflict(first: &Hold<'_>, next: &Hold<'_>) -> bool {
    if first.shared && next.shared {
        return false;
    }

    // A hold without a duration cannot overlap another one, so it proves nothing.
    if first.certain_until <= first.acquired_at {
        return false;
    }

    // A client competes with itself only if another of its tasks was already waiting.
    first.client != next.client || next.wanted_at < first.certain_until
}

/// A node that was restarted or emptied may lack locks for one TTL. A library that avoids the node
/// for that long is tested in the next TTL, when the node votes again.
fn end_of_effect(run: &Run, indexed: &IndexedHistory<'_>, fault: &Fault<'_>) -> u64 {
    let repaired_at = repaired_at(indexed, fault);
    if !fault.kind.parse().is_ok_and(FaultKind::may_lose_data) {
        return repaired_at;
    }

    repaired_at.saturating_add(from_millis(run.max_ttl_millis + run.ttl_millis))
}

/// The events that put one rule to the test.
struct Evidence {
    rule: Rule,
    events: usize,
    description: String,
}

impl Evidence {
    fn new(rule: Rule, events: usize, noun: &str, qualifier: &str) -> Self {
        let counted = count(events, noun, &format!("{noun}s"));
        Self { rule, events, description: format!("{counted} {qualifier}") }
    }

    fn into_result(self, found: &[Violation]) -> RuleResult {
        let violations = found.iter().filter(|violation| violation.rule == self.rule).count();
        let status = if violations > 0 {
            Status::Failed
        } else if self.events == 0 {
            Status::NotExercised
        } else {
            Status::Passed
        };

        RuleResult { rule: self.rule, status, violations, exercised: self.events, evidence: self.description }
    }
}

/// The result of each rule that applies to the workload.
pub(super) fn rules(
    run: &Run,
    indexed: &IndexedHistory<'_>,
    figures: &Figures,
    found: &[Violation],
) -> Vec<RuleResult> {
    let mut evidence = common_evidence(run, indexed, figures);
    match &run.workload {
        Workload::BuiltIn => evidence.extend(built_in_evidence(run, indexed, figures)),
        Workload::Program(program) => evidence.extend(program_evidence(program, indexed, figures)),
    }

    // This rule checks the recording and not the lock, so it is listed only if it fails.
    if found.iter().any(|violation| violation.rule == Rule::WellFormed) {
        evidence.push(Evidence::new(Rule::WellFormed, figures.acquired, "hold", "recorded"));
    }

    evidence.into_iter().map(|evidence| evidence.into_result(found)).collect()
}

fn common_evidence(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Vec<Evidence> {
    let handovers = handovers(run, indexed);
    let with_tokens =
        handovers.iter().filter(|[first, next]| first.token.is_some() && next.token.is_some()).count();
    let after_faults = indexed.faults_repaired.map_or(0, |repaired| indexed.entries_since(repaired));

    vec![
        Evidence::new(Rule::MutualExclusion, figures.handovers, "handover", "under faults"),
        Evidence::new(Rule::TokenOrder, with_tokens, "handover", "with tokens"),
        Evidence::new(Rule::Liveness, after_faults, "lock", "acquired after the faults"),
    ]
}

fn built_in_evidence(run: &Run, indexed: &IndexedHistory<'_>, figures: &Figures) -> Vec<Evidence> {
    let losses = figures.lost.iter().map(|(_, times)| times).sum();
    let term_changes = figures.terms.map_or(0, |terms| terms.count.saturating_sub(1));
    let inspected_nodes = if indexed.faults_repaired.is_some() { run.nodes.len() } else { 0 };

    vec![
        Evidence::new(Rule::FencedUpdates, figures.fenced.refused, "late write", "refused"),
        Evidence::new(Rule::LostInTime, losses, "lock", "lost"),
        Evidence::new(Rule::WorkInTerm, term_changes, "change", "of term"),
        Evidence::new(Rule::NothingLeft, inspected_nodes, "node", "inspected"),
    ]
}

fn program_evidence(program: &ProgramRun, indexed: &IndexedHistory<'_>, figures: &Figures) -> Vec<Evidence> {
    let checks = Evidence::new(Rule::DataCheck, indexed.checks, "run", "of --check");
    if program.once_per_millis.is_none() {
        return vec![checks];
    }

    let starts =
        Evidence::new(Rule::OncePerPeriod, figures.handovers, "start", "by another client under faults");
    vec![starts, checks]
}

/// Whether a majority lost its data during a hold, and was back within half a TTL.
pub(super) fn was_wiped_during_hold(run: &Run, indexed: &IndexedHistory<'_>) -> bool {
    let wipes: Vec<_> = indexed
        .effective_faults()
        .filter(|fault| fault.kind.parse().is_ok_and(FaultKind::loses_data))
        .collect();
    let held =
        Intervals::new(indexed.holds.iter().map(|hold| (hold.acquired_at, hold.certain_until)).collect());

    for majority in wipes.windows(run.nodes.len() / 2 + 1) {
        let start = majority[0].at;
        if !held.overlap(start, start) {
            continue;
        }

        // A restart that outlasts the lock is harmless for any library. That happens on a busy
        // machine.
        let deadline = start.saturating_add(from_millis(run.ttl_millis) / 2);
        if majority.iter().all(|fault| repaired_at(indexed, fault) <= deadline) {
            return true;
        }
    }

    false
}

fn repaired_at(indexed: &IndexedHistory<'_>, fault: &Fault<'_>) -> u64 {
    if let Some(healed_at) = fault.healed_at {
        return healed_at;
    }

    if fault.kind.parse().is_ok_and(FaultKind::lasts) {
        return indexed.faults_repaired.unwrap_or(u64::MAX);
    }

    fault.at
}

/// Intervals sorted by their start. Each end is the latest so far, which permits a binary search.
struct Intervals(Vec<(u64, u64)>);

impl Intervals {
    fn new(mut intervals: Vec<(u64, u64)>) -> Self {
        intervals.sort_unstable();

        let mut latest = 0;
        for (_, end) in &mut intervals {
            latest = latest.max(*end);
            *end = latest;
        }

        Self(intervals)
    }

    fn overlap(&self, from: u64, to: u64) -> bool {
        let started = self.0.partition_point(|&(start, _)| start <= to);
        self.0[..started].last().is_some_and(|&(_, end)| end > from)
    }
}
