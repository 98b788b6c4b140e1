//! A job starts at most once in the period of `--once-per`.
//!
//! The period begins with the acquire, but the tool sees only the later `enter`. So the earlier start may be older by
//! a TTL, and by a fault that held it up. Holds that begin as late work are ignored, because they can belong to any
//! earlier period.

use super::indexed::{Fault, Hold, IndexedHistory, holder};
use super::{Rule, Violation};
use crate::history::{ProgramRun, Run, Target, Workload, from_millis};
use crate::text::between;

/// The clocks of the nodes may run fast by `1 / DRIFT`.
const DRIFT: u64 = 100;

pub(super) fn violations(run: &Run, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let Workload::Program(ProgramRun { once_per_millis: Some(period), .. }) = run.workload else {
        return Vec::new();
    };
    let (period, mut violations) = (from_millis(period), Vec::new());
    for (name, mut holds) in indexed.by_name() {
        holds.retain(|hold| !hold.shared);
        for (first, next) in holds.iter().zip(holds.iter().skip(1)) {
            if next.acquired_at - earliest_acquire(run, indexed, first) < period - period / DRIFT {
                violations.push(Violation {
                    rule: Rule::OncePerPeriod,
                    blocked_lock: None,
                    detail: format!(
                        "{name} started twice in a period of {}: {} started it {} after {}",
                        between(0, period),
                        holder(next),
                        between(first.acquired_at, next.acquired_at),
                        holder(first)
                    ),
                    span: (next.acquired_at, next.acquired_at),
                    holds: vec![(first.client, first.id), (next.client, next.id)],
                });
            }
        }
    }
    violations.sort_by_key(|violation| violation.span);
    violations
}

fn earliest_acquire(run: &Run, indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> u64 {
    let (entered, ttl) = (hold.acquired_at, from_millis(run.ttl_millis));
    let held_it_up = |fault: &&Fault<'_>| {
        let affects_client = match fault.target {
            Target::Client(client) | Target::Way { client, .. } => client == hold.client,
            Target::Node(_) => true,
        };
        let just_before = entered.saturating_sub(ttl / 2)..=entered;
        affects_client && fault.healed_at.is_some_and(|healed| just_before.contains(&healed))
    };
    let unhindered = indexed.faults.iter().filter(held_it_up).map(|fault| fault.at).fold(entered, u64::min);
    unhindered.saturating_sub(ttl)
}
