//! Finds the violations that an overloaded machine can have caused. They make a run inconclusive.

use super::indexed::IndexedHistory;
use super::{Rule, RuleResult, Status, Violation};
use crate::history::{IdleState, ProgramRun, Run, Workload, from_millis};
use crate::text::count;

/// Clients have short timeouts. All their attempts can fail if they wait for a CPU for `1 / STARVED_SHARE` of the time.
const STARVED_SHARE: u64 = 5;

pub(super) fn explains(run: &Run, indexed: &IndexedHistory<'_>, violation: &Violation) -> bool {
    let Workload::Program(program) = &run.workload else { return false };
    match violation.rule {
        Rule::Liveness => {
            let is_stuck = indexed.idle_locks.iter().any(|(lock, _)| {
                lock.state == IdleState::Stuck && violation.blocked_lock.as_ref() == Some(&lock.name)
            });
            !is_stuck && !program.is_lock_stuck && prevented_recovery(run, program, indexed, violation.span.0)
        }
        Rule::MutualExclusion | Rule::TokenOrder => {
            let is_continued =
                |hold| indexed.continued.iter().any(|continued| (continued.client, continued.id) == hold);
            let (at, ttl) = (violation.span.0, from_millis(run.ttl_millis));
            // A reported validity is a promise that holds on any machine.
            violation.holds.iter().any(|&(client, id)| {
                (!program.reports_validity || is_continued((client, id)))
                    && !indexed.kept_reporting(client, id, at)
                    && indexed.starved_time(client, at.saturating_sub(ttl), at) > ttl / 2
            })
        }
        Rule::OncePerPeriod => delayed_first_start(program, indexed, violation),
        _ => false,
    }
}

/// Whether the earlier of two starts can have been reported so late that it belongs to the previous period.
fn delayed_first_start(program: &ProgramRun, indexed: &IndexedHistory<'_>, violation: &Violation) -> bool {
    let first = indexed.holds.iter().find(|hold| violation.holds.first() == Some(&(hold.client, hold.id)));
    first.zip(program.once_per_millis).is_some_and(|(first, period)| {
        let due = violation.span.0.saturating_sub(from_millis(period));
        indexed.starved_time(first.client, due, first.acquired_at) > first.acquired_at.saturating_sub(due) / 2
    })
}

fn prevented_recovery(run: &Run, program: &ProgramRun, indexed: &IndexedHistory<'_>, from: u64) -> bool {
    let timeout = from_millis(program.recovery_timeout_millis);
    let starved = |client| indexed.starved_time(client, from, from.saturating_add(timeout));
    (0..run.clients).any(|client| starved(client) > timeout / STARVED_SHARE)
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
pub(super) fn reason(violation: &Violation) -> String {
    format!(
        "the machine was overloaded, which can explain this: {}; use a quieter machine, or raise --ttl and the \
         program's timeouts",
        violation.detail
    )
}
