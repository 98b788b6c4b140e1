//! Finds the violations that an overloaded machine can have caused. They make a run inconclusive.

use super::indexed::IndexedHistory;
use super::{Rule, RuleResult, Status, Violation};
use crate::history::{History, IdleState, ProgramRun, Run, Workload, from_millis};
use crate::text::{between, count};

/// Clients have short timeouts. All their attempts can fail if they wait for a CPU for
/// `1 / STARVED_SHARE` of the time.
const STARVED_SHARE: u64 = 5;

pub(super) fn explains(run: &Run, indexed: &IndexedHistory<'_>, violation: &Violation) -> bool {
    let Workload::Program(program) = &run.workload else {
        return violation.rule == Rule::Liveness && were_proxies_starved(run, indexed, violation.span);
    };

    match violation.rule {
        Rule::Liveness => prevented_recovery(run, program, indexed, violation),
        Rule::MutualExclusion | Rule::TokenOrder => stalled_holder(run, program, indexed, violation),
        Rule::OncePerPeriod => delayed_first_start(program, indexed, violation),
        _ => false,
    }
}

fn were_proxies_starved(run: &Run, indexed: &IndexedHistory<'_>, (from, to): (u64, u64)) -> bool {
    // The span of a client that never exited is empty. That client waited until the end of the run.
    let end = if from == to { run.ended_at.unwrap_or(to) } else { to };

    starvation_of_proxies(indexed, from, end) > end.saturating_sub(from) / 2
}

/// The time that the proxies of the built-in clients waited for a CPU. Every node seems slow
/// meanwhile.
fn starvation_of_proxies(indexed: &IndexedHistory<'_>, from: u64, to: u64) -> u64 {
    indexed.starved_proxies.iter().map(|&(start, end)| end.min(to).saturating_sub(start.max(from))).sum()
}

/// Names a load that is too low to excuse a failure of liveness, but may have contributed.
pub(super) fn warning(
    history: &History,
    indexed: &IndexedHistory<'_>,
    violations: &[Violation],
) -> Option<String> {
    if !violations.iter().any(|violation| violation.rule == Rule::Liveness) {
        return None;
    }

    let (from, to) = history.span();
    let starved = starvation_of_proxies(indexed, from, to);
    if starved <= (to - from) / STARVED_SHARE {
        return None;
    }

    Some(format!(
        "the machine was busy, which can break liveness: the proxies waited {} for a CPU; repeat the run on \
         a quieter machine",
        between(0, starved)
    ))
}

/// Whether a client got too little CPU time to acquire a lock after the faults.
fn prevented_recovery(
    run: &Run,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
    violation: &Violation,
) -> bool {
    // A key that outlasts the longest TTL blocks its lock on any machine.
    let has_grown = violation.holds.iter().any(|hold| indexed.grown_ttls.contains_key(hold));
    if has_grown || program.is_lock_stuck || concerns_stuck_lock(indexed, violation) {
        return false;
    }

    let (from, _) = violation.span;
    was_recovery_starved(run, program, indexed, from)
}

/// Whether a client waited long for a CPU during the wait for liveness, which began at `from`.
pub(super) fn was_recovery_starved(
    run: &Run,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
    from: u64,
) -> bool {
    let timeout = from_millis(program.recovery_timeout_millis);
    let to = from.saturating_add(timeout);

    (0..run.clients).any(|client| indexed.starved_time(client, from, to) > timeout / STARVED_SHARE)
}

fn concerns_stuck_lock(indexed: &IndexedHistory<'_>, violation: &Violation) -> bool {
    let Some(name) = &violation.blocked_lock else { return false };

    indexed.idle_locks.iter().any(|(lock, _)| lock.name == *name && lock.state == IdleState::Stuck)
}

/// Whether one of the holders waited for a CPU for most of the TTL before the violation.
fn stalled_holder(
    run: &Run,
    program: &ProgramRun,
    indexed: &IndexedHistory<'_>,
    violation: &Violation,
) -> bool {
    let ttl = from_millis(run.ttl_millis);
    let (at, _) = violation.span;

    for &(client, id) in &violation.holds {
        // A reported validity is a promise that holds on any machine.
        if program.reports_validity && !indexed.continued.iter().any(|hold| hold.key() == (client, id)) {
            continue;
        }

        if indexed.kept_reporting(client, id, at) {
            continue;
        }

        if indexed.starved_time(client, at.saturating_sub(ttl), at) > ttl / 2 {
            return true;
        }
    }

    false
}

/// Whether the earlier of two starts can have been reported so late that it belongs to the previous
/// period.
fn delayed_first_start(program: &ProgramRun, indexed: &IndexedHistory<'_>, violation: &Violation) -> bool {
    let Some(period_millis) = program.once_per_millis else { return false };
    let Some(&first_key) = violation.holds.first() else { return false };
    let Some(first) = indexed.holds.iter().find(|hold| hold.key() == first_key) else { return false };

    let (second_start, _) = violation.span;
    let due = second_start.saturating_sub(from_millis(period_millis));
    let delay = first.acquired_at.saturating_sub(due);

    indexed.starved_time(first.client, due, first.acquired_at) > delay / 2
}

/// A rule with such a violation has not passed.
pub(super) fn withdraw_passes(rules: &mut [RuleResult], uncertain: &[Violation]) {
    for result in rules.iter_mut().filter(|result| result.status == Status::Passed) {
        let found = uncertain.iter().filter(|violation| violation.rule == result.rule).count();
        if found > 0 {
            result.status = Status::NotExercised;
            result.evidence = count(found, "violation", "violations") + " that overload can explain";
        }
    }
}

/// The reason why a run with such a violation is inconclusive.
pub(super) fn reason(run: &Run, violation: &Violation) -> String {
    let timeouts = if run.workload == Workload::BuiltIn { "" } else { " and the program's timeouts" };

    format!(
        "the machine was overloaded, which can explain this: {}; use a quieter machine, or raise --ttl{timeouts}",
        violation.detail
    )
}
