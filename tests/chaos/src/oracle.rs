//! Checks a history for violations, and counts the evidence for each rule.
//!
//! All clients of a history read one clock, so their events can be compared. Each rule uses only certain facts, and
//! its module names its tolerances.
//!
//! * The client held the lock from `Acquired` to the last `Holds`. It reads the clock before it checks the lock, and a
//!   validity has no gaps.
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
mod period;
mod starvation;
mod terms;
mod updates;
mod verdict;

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
    let mut violations = exclusion::violations(&indexed);
    violations.extend(fencing::violations(&indexed));
    violations.extend(updates::violations(&indexed));
    violations.extend(loss::violations(&indexed));
    violations.extend(terms::violations(&indexed));
    violations.extend(liveness::violations(history, &indexed));
    violations.extend(left::violations(history));
    violations.extend(form::violations(history));
    violations.extend(check::violations(history));
    violations.extend(period::violations(&history.run, &indexed));
    let is_uncertain = |violation: &mut Violation| starvation::explains(&history.run, &indexed, violation);
    let uncertain: Vec<_> = violations.extract_if(.., is_uncertain).collect();
    let figures = figures::figures(history, &indexed);
    let mut rules = evidence::rules(&history.run, &indexed, &figures, &violations);
    starvation::withdraw_passes(&mut rules, &uncertain);
    let missing_evidence = uncertain
        .first()
        .map(starvation::reason)
        .or_else(|| inconclusive::reason(&history.run, &indexed, &figures));
    let interrupted_after = history.run.interrupted_after_millis.map(Duration::from_millis);
    let untested = caveats::untested(history, &indexed);
    let mut warnings = Vec::from_iter(liveness::warning(&indexed));
    warnings.extend(caveats::idle_clients(history, &indexed));
    warnings.extend(expiry::resize_warning(&history.run));
    let idle_locks = indexed.idle_locks.iter().map(|&(lock, _)| lock.clone()).collect();
    Verdict {
        violations,
        rules,
        missing_evidence,
        untested,
        warnings,
        idle_locks,
        interrupted_after,
        figures,
    }
}
