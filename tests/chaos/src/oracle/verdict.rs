//! The result of checking a history.

use std::time::Duration;

use serde::Serialize;

use crate::fault::CUT_OFF;
use crate::history::{HoldId, IdleLock, Omission};
use crate::text::{count, locks};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Verdict {
    pub violations: Vec<Violation>,
    pub rules: Vec<RuleResult>,
    /// The reason why the run tested too little to pass.
    pub missing_evidence: Option<String>,
    /// The behaviour that a pass says nothing about, with the reason.
    pub untested: Option<String>,
    /// The faults that apply, but have not taken effect.
    pub left_out: Vec<Omission>,
    /// The change of `--for` that makes room for them.
    pub advice: Option<String>,
    /// Suspicious observations that break no rule.
    pub warnings: Vec<String>,
    pub idle_locks: Vec<IdleLock>,
    /// The time from the start to the signal that ended the run early.
    pub interrupted_after: Option<Duration>,
    pub figures: Figures,
}

impl Verdict {
    /// Whether there is no violation, however little was tested.
    pub fn is_good(&self) -> bool {
        self.violations.is_empty()
    }

    pub fn outcome(&self) -> Outcome {
        if !self.is_good() {
            return Outcome::Failed;
        }

        if self.missing_evidence.is_some() {
            return Outcome::Inconclusive;
        }

        Outcome::Passed
    }

    /// The untested behaviour, if the run has passed.
    pub(crate) fn caveat(&self) -> Option<&str> {
        if self.outcome() != Outcome::Passed {
            return None;
        }

        self.untested.as_deref()
    }

    /// The faults that were left out, with the reasons and the advice. They do not matter after a
    /// violation.
    pub(crate) fn left_out_text(&self) -> Option<String> {
        if !self.is_good() || self.left_out.is_empty() {
            return None;
        }

        let faults = Omission::describe(&self.left_out);
        Some(match &self.advice {
            Some(advice) => format!("{faults}. To test everything, {advice}"),
            None => faults,
        })
    }

    /// The headline and the caveat, in one line.
    pub fn reason(&self) -> String {
        match self.caveat() {
            Some(untested) => format!("{}; untested: {untested}", self.headline()),
            None => self.headline(),
        }
    }

    /// The reason for the outcome.
    pub(crate) fn headline(&self) -> String {
        let mut reason = if !self.is_good() {
            self.reason_for_failure()
        } else if let Some(missing_evidence) = &self.missing_evidence {
            missing_evidence.clone()
        } else {
            self.reason_for_pass()
        };

        // This comes first, because a long reason wraps.
        if self.left_out_text().is_some() {
            reason = format!("{}; {reason}", self.left_out_summary());
        }

        match self.interrupted_after {
            Some(time) => format!("{reason} (interrupted after {:.0} s)", time.as_secs_f64()),
            None => reason,
        }
    }

    fn left_out_summary(&self) -> String {
        let faults = count(self.left_out.len(), "fault was", "faults were");
        if self.left_out.iter().any(|omission| omission.fault == CUT_OFF) {
            return format!("{faults} left out, so a cut-off holder went untested");
        }

        format!("{faults} left out")
    }

    fn reason_for_failure(&self) -> String {
        let violations = count(self.violations.len(), "violation", "violations");
        let blocked = self.violations.iter().filter_map(|violation| violation.blocked_lock.as_deref());

        match locks(blocked) {
            Some(locks) => format!("{violations}; {locks} stayed blocked after the faults"),
            None => violations,
        }
    }

    fn reason_for_pass(&self) -> String {
        let is_checked =
            self.rules.iter().any(|result| result.rule == Rule::DataCheck && result.exercised > 0);
        if is_checked && self.figures.acquired == 0 {
            let reason =
                "the data check succeeded; the program reported no holds, so nothing else was tested";
            return reason.to_owned();
        }

        let handovers = count(self.figures.handovers, "handover", "handovers");
        format!("no violation in {handovers} under faults")
    }
}

/// The result of a run. The value is the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Passed = 0,
    Failed = 1,
    Inconclusive = 2,
}

impl Outcome {
    pub const fn title(self) -> &'static str {
        match self {
            Self::Passed => "Passed",
            Self::Failed => "Failed",
            Self::Inconclusive => "Inconclusive",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RuleResult {
    pub rule: Rule,
    pub status: Status,
    pub violations: usize,
    /// The number of events that put the rule to the test.
    pub exercised: usize,
    /// The same number in words, such as `12 late writes refused`.
    pub evidence: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Passed,
    Failed,
    NotExercised,
}

impl Status {
    pub const fn title(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::NotExercised => "not exercised",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub rule: Rule,
    /// The lock, if a program violates liveness for this one.
    pub blocked_lock: Option<String>,
    /// A description with clients, tokens and durations.
    pub detail: String,
    /// Replaces `detail` during a run, if that states the length of an overlap.
    pub(super) open_detail: Option<String>,
    /// The start and the end, in nanoseconds of the history's clock. They are equal for an instant.
    pub span: (u64, u64),
    /// The client and the id of each involved hold.
    pub holds: Vec<(usize, HoldId)>,
}

impl Violation {
    /// The description during a run, when an overlap may still grow.
    pub fn provisional_detail(&self) -> &str {
        self.open_detail.as_ref().unwrap_or(&self.detail)
    }
}

/// A requirement on a history. [`Rule::description`] states it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    MutualExclusion,
    TokenOrder,
    FencedUpdates,
    LostInTime,
    WorkInTerm,
    Liveness,
    NothingLeft,
    WellFormed,
    DataCheck,
    OncePerPeriod,
}

impl Rule {
    pub const fn title(self) -> &'static str {
        match self {
            Self::MutualExclusion => "mutual exclusion",
            Self::TokenOrder => "token order",
            Self::FencedUpdates => "fencing",
            Self::LostInTime => "loss notification",
            Self::WorkInTerm => "single leader",
            Self::Liveness => "liveness",
            Self::NothingLeft => "cleanup",
            Self::WellFormed => "valid history",
            Self::DataCheck => "data check",
            Self::OncePerPeriod => "once per period",
        }
    }

    pub const fn description(self) -> &'static str {
        match self {
            Self::MutualExclusion => "An exclusive hold overlaps no other hold of its lock.",
            Self::TokenOrder => "Fencing tokens rise with each exclusive hold.",
            Self::FencedUpdates => "A resource that checks fencing tokens loses no update.",
            Self::LostInTime => "A running holder is notified of a loss before its validity ends.",
            Self::WorkInTerm => "A running leader stops its work before its term ends.",
            Self::Liveness => "Clients acquire locks again once the nodes have recovered.",
            Self::NothingLeft => "No lock stays on a node after all clients have exited.",
            Self::WellFormed => "The events of each hold are in a possible order.",
            Self::DataCheck => "Your own test of the data succeeds after the run.",
            Self::OncePerPeriod => "A job starts at most once in its period.",
        }
    }
}

/// The statistics of a run.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Figures {
    pub acquired: usize,
    /// The number of times that a lock passed to a competing client while a fault was in effect.
    pub handovers: usize,
    /// The number of times that a program worked outside its validity while another holder was
    /// working.
    pub late_overlaps: usize,
    /// The number of those overlaps that no injected pause explains.
    pub unexplained_overlaps: usize,
    pub given_up: usize,
    /// The number of lost locks for each reason.
    pub lost: Vec<(String, usize)>,
    /// The number of faults of each kind that took effect.
    pub faults: Vec<(String, usize)>,
    pub faults_failed: usize,
    /// The number of faults that were not seen to reach the program.
    pub faults_without_effect: usize,
    /// The durations of contested acquires.
    pub waits: Percentiles,
    pub holds: Percentiles,
    /// The uncontested locks, if there were any.
    pub own: Option<OwnLocks>,
    /// Updates of the set that checks fencing tokens: done, refused, lost.
    pub fenced: Updates,
    /// Updates of the set that checks nothing. Their loss is no violation.
    pub unfenced: Updates,
    /// The time from the end of the last fault until every client has acquired a lock.
    pub recovery: Option<Duration>,
    /// The terms of leaders, if there was an election.
    pub terms: Option<Terms>,
}

/// The statistics of the uncontested locks.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct OwnLocks {
    pub waits: Percentiles,
    /// The share of the run, from 0 to 1, in which a majority was healthy.
    pub healthy_share: f64,
}

/// The terms of leaders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Terms {
    pub count: usize,
    pub clients: usize,
    pub lost: usize,
    pub lasted: Percentiles,
    /// The gaps between two terms.
    pub between: Percentiles,
}

/// The distribution of a duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(missing_docs, reason = "the names are sufficient")]
pub struct Percentiles {
    pub p50: Duration,
    pub p90: Duration,
    pub p99: Duration,
    pub max: Duration,
}

/// The outcomes of updates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Updates {
    /// The accepted updates, including the lost ones.
    pub done: usize,
    pub refused: usize,
    /// The accepted updates that are missing at the end.
    pub lost: usize,
}
