//! The last line of the report, which says whether locks work.

use redlock::Readiness;
use redlock::preflight::{Finding, Report, Severity};

use super::attempt::{self, Attempt};
use super::{codes, space};
use crate::readiness;
use crate::terminal::Tone;

pub(super) struct Verdict {
    pub(super) tone: Tone,
    pub(super) text: String,
    /// Whether locks can be acquired, and relied on. If not, `--ignore` has no effect on the exit
    /// code.
    pub(super) locks_work: bool,
}

impl Verdict {
    pub(super) fn of(report: &Report, readiness: &Readiness, attempt: Option<&Attempt>) -> Self {
        let mut verdict = Self::most_urgent(report, readiness, attempt);

        // The statement names only one problem, which may hide these.
        let is_unfit = report.findings().iter().any(|finding| endangers_locks(finding, readiness));
        verdict.locks_work &= !is_unfit && !space::is_reported(report);
        verdict
    }

    /// The most urgent statement: first about the nodes, then about the trial, and then about
    /// lesser findings.
    fn most_urgent(report: &Report, readiness: &Readiness, attempt: Option<&Attempt>) -> Self {
        const NOT_FIT: &str = "Not fit for locks: see the errors.";
        const UNCONFIRMED_GRANTS: &str = "unconfirmed-grants";

        let worst = report.worst();
        if worst == Severity::Error && (readiness.start_error.is_some() || readiness.is_new()) {
            return Self::broken(NOT_FIT);
        }
        if !readiness.is_ready() && !readiness.is_new() {
            return Self::broken(readiness::sentence(readiness));
        }
        if worst == Severity::Warning && readiness.is_new() {
            return Self::working(Tone::Warning, "Run `redlock wait` next; see the warnings.");
        }
        if worst == Severity::Warning && space::is_reported(report) {
            return Self::broken("A directory is full, so locks can fail: see the warnings.");
        }

        if report.findings().iter().any(|finding| finding.code() == UNCONFIRMED_GRANTS) {
            return Self::broken("The master grants no lock now: see the warnings.");
        }

        if attempt.and_then(Attempt::error).is_some() {
            if readiness.is_new() {
                return Self::broken(
                    "The trial lock has failed, and the nodes are new: run `redlock wait` first.",
                );
            }
            return Self::broken("The nodes look ready, but the trial lock has failed.");
        }

        let failed = attempt.map(Attempt::failed).unwrap_or_default();
        if !failed.is_empty() {
            let text = format!(
                "A plain lock can be acquired, but these features failed: {}.",
                attempt::names(&failed)
            );
            return Self::working(Tone::Bad, text);
        }

        let (tone, text) = match worst {
            // The node with the error still votes, as behind a load balancer.
            Severity::Error if readiness.obstacles.is_empty() => return Self::broken(NOT_FIT),
            Severity::Error => {
                (Tone::Bad, "Locks can be acquired, but not every node can be used: see the errors.")
            }
            Severity::Warning if super::has_none_to_spare(readiness) => {
                (Tone::Warning, "Locks work, but the next failure stops them.")
            }
            Severity::Warning => (Tone::Warning, "Locks work; see the warnings."),
            Severity::Unknown => (Tone::Good, "No problem was found, but some settings could not be read."),
            _ => (Tone::Good, "All checks passed."),
        };
        Self::working(tone, text)
    }

    fn working(tone: Tone, text: impl Into<String>) -> Self {
        Self { tone, text: text.into(), locks_work: true }
    }

    fn broken(text: impl Into<String>) -> Self {
        Self { tone: Tone::Bad, text: text.into(), locks_work: false }
    }
}

/// Whether the finding is an error that clients do not avoid, because its node still votes. Users
/// can do without shared locks.
fn endangers_locks(finding: &Finding, readiness: &Readiness) -> bool {
    let is_left_out =
        readiness.obstacles.iter().any(|obstacle| finding.node.as_ref() == Some(&obstacle.node));
    finding.severity() == Severity::Error && !is_left_out && finding.code() != codes::SHARED_LOCK_FAILS
}
