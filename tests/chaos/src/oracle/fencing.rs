//! A later holder has a greater fencing token. The tokens of readers have no order among themselves.
//!
//! Holds are ordered by `Acquired`, which is the order of their grants unless they overlap. Holds without a token are
//! skipped.

use super::indexed::{Hold, IndexedHistory, holder};
use super::{Rule, Violation};

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (name, holds) in indexed.by_name() {
        let mut highest: Option<&Hold<'_>> = None;
        let mut highest_writer = highest;
        for hold in holds.into_iter().filter(|hold| hold.token.is_some()) {
            let conflicting = if hold.shared { highest_writer } else { highest };
            if let Some(earlier) = conflicting.filter(|conflicting| hold.token <= conflicting.token) {
                violations.push(Violation {
                    rule: Rule::TokenOrder,
                    blocked_lock: None,
                    detail: format!(
                        "the fencing token of {name} did not increase: {} held it after {}",
                        holder(hold),
                        holder(earlier)
                    ),
                    span: (hold.acquired_at, hold.acquired_at),
                    holds: vec![(earlier.client, earlier.id), (hold.client, hold.id)],
                });
            } else if hold.shared {
                highest = highest.filter(|highest| highest.token > hold.token).or(Some(hold));
            } else {
                (highest, highest_writer) = (Some(hold), Some(hold));
            }
        }
    }
    violations.sort_by_key(|violation| violation.span);
    violations
}
