//! A leader's work ends before its term, and before the next leader begins.
//!
//! The rules for locks already cover the overlap of terms and the order of epochs. The tolerances are
//! [`IndexedHistory::could_run_at`] and [`ALLOWANCE`].

use super::indexed::{ALLOWANCE, Hold, IndexedHistory, holder};
use super::{Rule, Violation};
use crate::text::between;

pub(super) fn violations(indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for terms in indexed.by_name().into_values() {
        for (at, term) in terms.iter().enumerate() {
            let Some(worked_at) = term.worked_at else { continue };
            let valid_until =
                term.lost.map_or(term.valid_until, |loss| loss.valid_until.max(term.valid_until));
            let next = terms.get(at + 1).filter(|next| next.acquired_at <= valid_until);
            let due = next.map_or(valid_until, |next| next.acquired_at);
            let could = indexed.could_run_at(term.client, due, worked_at);
            if worked_at > could.saturating_add(ALLOWANCE) {
                violations.push(violation(term, next.copied(), due, worked_at));
            }
        }
    }
    violations
}

fn violation(term: &Hold<'_>, next: Option<&Hold<'_>>, due: u64, worked_at: u64) -> Violation {
    let late = between(due, worked_at);
    let detail = match next {
        Some(next) => format!("{} worked for {late} beside the next leader, {}", holder(term), holder(next)),
        None => format!("{} worked for {late} beyond the end of its term", holder(term)),
    };
    let holds = [Some(term), next].into_iter().flatten().map(|hold| (hold.client, hold.id)).collect();
    Violation { rule: Rule::WorkInTerm, blocked_lock: None, detail, span: (due, worked_at), holds }
}
