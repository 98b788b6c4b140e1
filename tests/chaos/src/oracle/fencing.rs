//! A later holder has a greater fencing token. The tokens of readers have no order among
//! themselves.
//!
//! Holds are ordered by `Acquired`, which is the order of their grants unless they overlap. Holds
//! without a token are skipped.

use super::indexed::{Hold, IndexedHistory, holder};
use super::{Rule, Violation};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for holds in indexed.by_name().values() {
        violations.extend(out_of_order(holds));
    }

    violations.sort_by_key(|violation| violation.span);
    violations
}

/// The violations among the holds of one lock, which are sorted by their starts.
fn out_of_order(holds: &[&Hold<'_>]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut highest: Option<&Hold<'_>> = None;
    let mut highest_writer: Option<&Hold<'_>> = None;

    for &hold in holds {
        if hold.token.is_none() {
            continue;
        }

        let conflicting = if hold.shared { highest_writer } else { highest };
        if let Some(earlier) = conflicting
            && hold.token <= earlier.token
        {
            violations.push(violation(earlier, hold));
            continue;
        }

        if highest.is_none_or(|highest| hold.token >= highest.token) {
            highest = Some(hold);
        }
        if !hold.shared {
            highest_writer = Some(hold);
        }
    }

    violations
}

fn violation(earlier: &Hold<'_>, later: &Hold<'_>) -> Violation {
    Violation {
        rule: Rule::TokenOrder,
        blocked_lock: None,
        open_detail: None,
        detail: format!(
            "the fencing token of {} did not increase: {} held it after {}",
            later.name,
            holder(later),
            holder(earlier)
        ),
        span: (later.acquired_at, later.acquired_at),
        holds: vec![earlier.key(), later.key()],
    }
}
