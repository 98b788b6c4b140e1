//! Checks a history for violations, and counts the evidence for each rule.
//!
//! All clients of a history read one clock, so their events can be compared. Each rule uses only
//! certain facts, and its module names its tolerances.
//!
//! * The client held the lock from `Acquired` to the last `Holds`. It reads the clock before it
//!   checks the lock, and a validity has no gaps.
//! * A paused or killed client records nothing. Its last recorded validity still applies.

mod caveats;
mod check;
mod evidence;
mod exclusion;
mod expiry;
mod fencing;
mod figures;
mod form;
mod inconclusive;
mod indexed;
mod late_work;
mod left;
mod liveness;
mod loss;
mod majority;
mod omissions;
mod period;
mod starvation;
mod terms;
mod updates;
mod verdict;

pub(crate) use inconclusive::MIN_FAULTS;
pub use verdict::{
    Figures, Outcome, OwnLocks, Percentiles, Rule, RuleResult, Status, Terms, Updates, Verdict, Violation,
};

use std::time::Duration;

use crate::history::History;
use indexed::IndexedHistory;

/// Checks all rules. The violations are in the order of the rules, and of time within a rule.
///
/// An unfinished run can be evaluated too, because missing events break no rule.
pub fn evaluate(history: &History) -> Verdict {
    let indexed = IndexedHistory::of(history);

    // A violation that overload can explain does not fail the run, but it prevents a pass.
    let (uncertain, violations): (Vec<_>, Vec<_>) = find_violations(history, &indexed)
        .into_iter()
        .partition(|violation| starvation::explains(&history.run, &indexed, violation));

    let figures = figures::figures(history, &indexed);
    let mut rules = evidence::rules(&history.run, &indexed, &figures, &violations);
    starvation::withdraw_passes(&mut rules, &uncertain);

    let missing_evidence = match uncertain.first() {
        Some(violation) => Some(starvation::reason(&history.run, violation)),
        None => inconclusive::reason(&history.run, &indexed, &figures)
            .or_else(|| inconclusive::termination(&history.run)),
    };

    Verdict {
        warnings: warnings(history, &indexed, &violations),
        violations,
        rules,
        missing_evidence,
        untested: caveats::untested(history, &indexed),
        left_out: omissions::left_out(&history.run),
        advice: omissions::advice(&history.run),
        idle_locks: indexed.idle_locks.iter().map(|&(lock, _)| lock.clone()).collect(),
        interrupted_after: history.run.interrupted_after_millis.map(Duration::from_millis),
        figures,
    }
}

fn find_violations(history: &History, indexed: &IndexedHistory<'_>) -> Vec<Violation> {
    let mut violations = exclusion::violations(indexed);
    violations.extend(fencing::violations(indexed));
    violations.extend(updates::violations(indexed));
    violations.extend(loss::violations(indexed));
    violations.extend(terms::violations(indexed));
    violations.extend(liveness::violations(history, indexed));
    violations.extend(left::violations(history));
    violations.extend(form::violations(history));
    violations.extend(check::violations(history));
    violations.extend(period::violations(&history.run, indexed));
    violations
}

fn warnings(history: &History, indexed: &IndexedHistory<'_>, violations: &[Violation]) -> Vec<String> {
    let mut warnings = Vec::new();
    warnings.extend(liveness::warning(indexed));
    warnings.extend(starvation::warning(history, indexed, violations));
    warnings.extend(caveats::idle_clients(history, indexed));
    warnings.extend(expiry::resize_warning(&history.run));
    warnings
}
