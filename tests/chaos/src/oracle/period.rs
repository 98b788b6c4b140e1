//! A job starts at most once in the period of `--once-per`.
//!
//! The period begins with the acquire, but the tool sees only the later `enter`. So the earlier
//! start may be older by a TTL, and by a fault that held it up. Holds that begin as late work are
//! ignored, because they can belong to any earlier period.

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
    let period = from_millis(period);
    let min_gap = period - period / DRIFT;

    let mut violations = Vec::new();
    for mut holds in indexed.by_name().into_values() {
        holds.retain(|hold| !hold.shared);

        for (first, next) in holds.iter().zip(holds.iter().skip(1)) {
            let longest_possible_gap = next.acquired_at - earliest_acquire(run, indexed, first);
            if longest_possible_gap < min_gap {
                violations.push(violation(first, next, period));
            }
        }
    }

    violations.sort_by_key(|violation| violation.span);
    violations
}

fn earliest_acquire(run: &Run, indexed: &IndexedHistory<'_>, hold: &Hold<'_>) -> u64 {
    let ttl = from_millis(run.ttl_millis);

    let mut undelayed_start = hold.acquired_at;
    for fault in &indexed.faults {
        if may_have_delayed(fault, hold, ttl) {
            undelayed_start = undelayed_start.min(fault.at);
        }
    }

    undelayed_start.saturating_sub(ttl)
}

/// Whether a fault affected the holder, and ended just before its `enter`.
fn may_have_delayed(fault: &Fault<'_>, hold: &Hold<'_>, ttl: u64) -> bool {
    let Some(healed_at) = fault.healed_at else { return false };

    let affects_client = match fault.target {
        Target::Client(client) | Target::Way { client, .. } => client == hold.client,
        Target::Node(_) => true,
    };
    let just_before = hold.acquired_at.saturating_sub(ttl / 2)..=hold.acquired_at;

    affects_client && !fault.never_began() && just_before.contains(&healed_at)
}

fn violation(first: &Hold<'_>, next: &Hold<'_>, period: u64) -> Violation {
    Violation {
        rule: Rule::OncePerPeriod,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "{} started twice in a period of {}: {} started it {} after {}",
            next.name,
            between(0, period),
            holder(next),
            between(first.acquired_at, next.acquired_at),
            holder(first)
        ),
        span: (next.acquired_at, next.acquired_at),
        holds: vec![first.key(), next.key()],
    }
}
