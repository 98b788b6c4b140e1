//! Checks a history for violations, and counts the evidence for each rule.
//!
//! All clients of a history read one clock, so that their events can be compared. Every rule rests on what is certain,
//! so that it never complains about a history of correct locks; where a rule allows for something, it says so.
//!
//! # What is certain
//! * At the time of `Acquired`, and of every `Holds`, the client held the lock: the clock was read first, and the lock was
//!   found valid afterwards; validity has no gaps. In between it held it, too.
//! * A client that is stopped or killed writes nothing. What it wrote stands: that others find the lock free before the
//!   validity that it wrote down has ended is as wrong as if it still ran. Rule by rule, see the modules.

mod check;
mod evidence;
mod exclusion;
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
/// The history of a run that still goes on can be evaluated as well: what is not known yet, breaks no rule.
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
    let figures = figures::figures(history, &indexed);
    let rules = evidence::rules(&history.run, &indexed, &figures, &violations);
    let missing_evidence = inconclusive::reason(&history.run, &indexed, &figures);
    let interrupted_after = history.run.interrupted_after_millis.map(Duration::from_millis);
    Verdict { violations, rules, missing_evidence, interrupted_after, figures }
}
