//! Counts how often each rule was put to the test. A rule without evidence has not passed.

use super::indexed::{Fault, Hold, IndexedHistory};
use super::{Figures, Rule, RuleResult, Status, Violation};
use crate::fault::FaultKind;
use crate::history::{Run, Workload};
use crate::text::count;

/// The pairs of successive holds in which a lock passed to a competing client while a fault was in effect.
pub(super) fn handovers<'s, 'h>(run: &Run, indexed: &'s IndexedHistory<'h>) -> Vec<[&'s Hold<'h>; 2]> {
    let faults = indexed.faults.iter().filter(|fault| fault.counts());
    let faults = Intervals::new(faults.map(|fault| (fault.at, end_of_effect(run, indexed, fault))).collect());
    let is_evidence = |[first, next]: &[&Hold<'_>; 2]| {
        let is_contested = first.client != next.client || next.wanted_at < first.certain_until;
        // A hold without a duration cannot overlap another one, so it proves nothing.
        is_contested
            && !(first.shared && next.shared)
            && first.acquired_at < first.certain_until
            && indexed.faults_repaired.is_none_or(|faults_repaired| next.acquired_at < faults_repaired)
            && faults.overlap(first.acquired_at, next.acquired_at)
    };
    let names = indexed.by_name();
    let pairs = names.values().flat_map(|holds| holds.windows(2).map(|pair| [pair[0], pair[1]]));
    pairs.filter(is_evidence).collect()
}

/// A node that was restarted or emptied may lack locks for one TTL. A library that avoids the node for
/// that long is tested in the next TTL, when the node votes again.
fn end_of_effect(run: &Run, indexed: &IndexedHistory<'_>, fault: &Fault<'_>) -> u64 {
    let kind = fault.kind.parse::<FaultKind>().ok();
    let millis =
        if kind.is_some_and(FaultKind::may_lose_data) { run.max_ttl_millis + run.ttl_millis } else { 0 };
    repaired_at(indexed, fault).saturating_add(millis.saturating_mul(1_000_000))
}

/// The result of each rule that applies to the workload.
pub(super) fn rules(
    run: &Run,
    indexed: &IndexedHistory<'_>,
    figures: &Figures,
    found: &[Violation],
) -> Vec<RuleResult> {
    let has_tokens = |pair: &&[&Hold<'_>; 2]| pair.iter().all(|hold| hold.token.is_some());
    let with_tokens = handovers(run, indexed).iter().filter(has_tokens).count();
    let recovered =
        indexed.faults_repaired.map_or(0, |faults_repaired| indexed.entries_since(faults_repaired));
    let mut rules = vec![
        (Rule::MutualExclusion, figures.handovers, "handover", "under faults"),
        (Rule::TokenOrder, with_tokens, "handover", "with tokens"),
        (Rule::Liveness, recovered, "lock", "acquired after the faults"),
    ];
    match run.workload {
        Workload::BuiltIn => rules.extend([
            (Rule::FencedUpdates, figures.fenced.refused, "late write", "refused"),
            (Rule::LostInTime, figures.lost.iter().map(|(_, times)| times).sum(), "lock", "lost"),
            (
                Rule::WorkInTerm,
                figures.terms.map_or(0, |terms| terms.count.saturating_sub(1)),
                "change",
                "of term",
            ),
            (Rule::NothingLeft, indexed.faults_repaired.map_or(0, |_| run.nodes.len()), "node", "inspected"),
        ]),
        Workload::Program(program) => {
            if program.once_per_millis.is_some() {
                rules.push((
                    Rule::OncePerPeriod,
                    figures.handovers,
                    "start",
                    "by another client under faults",
                ));
            }
            rules.push((Rule::DataCheck, indexed.checks, "run", "of --check"));
        }
    }
    if found.iter().any(|violation| violation.rule == Rule::WellFormed) {
        rules.push((Rule::WellFormed, figures.acquired, "hold", "recorded"));
    }
    let result = |(rule, exercised, noun, rest): (Rule, usize, &str, &str)| {
        let violations = found.iter().filter(|violation| violation.rule == rule).count();
        let status = match (violations, exercised) {
            (0, 0) => Status::NotExercised,
            (0, _) => Status::Passed,
            _ => Status::Failed,
        };
        let evidence = format!("{} {rest}", count(exercised, noun, &format!("{noun}s")));
        RuleResult { rule, status, violations, exercised, evidence }
    };
    rules.into_iter().map(result).collect()
}

/// A restart that outlasts the lock is harmless for any library. That happens on a busy machine.
pub(super) fn was_wiped_during_hold(run: &Run, indexed: &IndexedHistory<'_>) -> bool {
    let is_wipe = |fault: &&Fault<'_>| fault.counts() && fault.kind.parse().is_ok_and(FaultKind::loses_data);
    let wipes: Vec<_> = indexed.faults.iter().filter(is_wipe).collect();
    let held =
        Intervals::new(indexed.holds.iter().map(|hold| (hold.acquired_at, hold.certain_until)).collect());
    wipes.windows(run.nodes.len() / 2 + 1).any(|majority| {
        let start = majority[0].at;
        let deadline = start.saturating_add(run.ttl_millis * 1_000_000 / 2);
        held.overlap(start, start) && majority.iter().all(|fault| repaired_at(indexed, fault) <= deadline)
    })
}

fn repaired_at(indexed: &IndexedHistory<'_>, fault: &Fault<'_>) -> u64 {
    let lasts = fault.kind.parse().is_ok_and(FaultKind::lasts);
    fault.healed_at.unwrap_or(if lasts { indexed.faults_repaired.unwrap_or(u64::MAX) } else { fault.at })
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
