//! A leader's work ends before its term, and before the next leader begins.
//!
//! The rules for locks already cover the overlap of terms and the order of epochs. The tolerances
//! are [`IndexedHistory::could_run_at`] and [`ALLOWANCE`].

use super::indexed::{ALLOWANCE, Hold, IndexedHistory, holder};
use super::{Rule, Violation};
use crate::text::between;

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();

    for terms in indexed.by_name().into_values() {
        for (index, term) in terms.iter().enumerate() {
            let next = terms.get(index + 1).copied();
            violations.extend(work_beyond_term(indexed, term, next));
        }
    }

    violations
}

fn work_beyond_term(
    indexed: &IndexedHistory<'_>,
    term: &Hold<'_>,
    next: Option<&Hold<'_>>,
) -> Option<Violation> {
    let worked_at = term.worked_at?;
    let valid_until = match term.lost {
        Some(loss) => loss.valid_until.max(term.valid_until),
        None => term.valid_until,
    };

    // The work must end with the validity, or with the start of the next leader if that is earlier.
    let early_successor = next.filter(|next| next.acquired_at <= valid_until);
    let due = early_successor.map_or(valid_until, |next| next.acquired_at);

    let deadline = indexed.could_run_at(term.client, due, worked_at).saturating_add(ALLOWANCE);
    if worked_at <= deadline {
        return None;
    }

    Some(violation(term, early_successor, due, worked_at))
}

fn violation(term: &Hold<'_>, next: Option<&Hold<'_>>, due: u64, worked_at: u64) -> Violation {
    let late = between(due, worked_at);
    let detail = match next {
        Some(next) => format!("{} worked for {late} beside the next leader, {}", holder(term), holder(next)),
        None => format!("{} worked for {late} beyond the end of its term", holder(term)),
    };

    let mut holds = vec![term.key()];
    holds.extend(next.map(Hold::key));

    Violation {
        rule: Rule::WorkInTerm,
        blocked_lock: None,
        open_detail: None,
        detail,
        span: (due, worked_at),
        holds,
    }
}
