//! The result of one run.

use std::fmt;
use std::time::Duration;

use super::situations::Record;

/// A run that is over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    pub outcome: Outcome,
    pub record: Record,
}

/// The result of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    pub seed: u64,
    pub plan: &'static str,
    pub acquired: u64,
    /// The first few violations, in order.
    pub violations: Vec<Violation>,
    /// A hash of all events. Equal seeds give equal hashes.
    pub trace: u64,
}

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub invariant: &'static str,
    /// The virtual time since the start of the run.
    pub at: Duration,
    pub what: String,
}

impl Outcome {
    /// The first violation, with the command that replays it. `None` if the run passed.
    pub fn complaint(&self) -> Option<String> {
        let first = self.violations.first()?;
        let (plan, again) = (self.plan, command(self.seed));
        Some(format!("plan {plan}: {first}\nrun again with: {again}"))
    }
}

/// The command that runs one seed again.
pub fn command(seed: u64) -> String {
    format!("REDLOCK_SEED={seed} cargo test -p redlock-simulation --test simulation one_seed -- --nocapture")
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} after {:?}: {}", self.invariant, self.at, self.what)
    }
}
