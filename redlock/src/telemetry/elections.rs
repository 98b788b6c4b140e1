//! The metrics of one election. The name of the election is a label, because a program has only a
//! few of them.

use super::facade::{Counter, Gauge};
use super::names;
use crate::id::FencingToken;
use crate::protocol::LostReason;

/// Why a campaign failed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CampaignFailure {
    /// Somebody else leads.
    Busy,
    /// Too few nodes replied.
    Unavailable,
    /// The leadership had already ended when it was won.
    Late,
    /// The campaign could not start.
    Invalid,
}

impl CampaignFailure {
    /// The labels, in the order of the variants.
    const LABELS: [&str; 4] = ["busy", "unavailable", "late", "invalid"];
}

/// The end of a leadership, as operators see it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TermEnd {
    /// The leader has stepped down by itself.
    Resigned,
    /// Renewals failed, and the leader stopped within its validity.
    AtRisk,
    /// The leader's lock was lost.
    Lost(LostReason),
}

#[derive(Debug)]
pub(crate) struct ElectionMeters {
    leading: Gauge,
    epoch: Gauge,
    wins: Counter,
    ends: Vec<Counter>,
    ends_at_risk: Counter,
    failures: Vec<Counter>,
    overruns: Counter,
    stalls: Counter,
    work_errors: Counter,
}

impl ElectionMeters {
    /// Registers all metrics with the recorder that is currently installed.
    pub(crate) fn new(election: &str) -> Self {
        let label = ("election", election);

        // A leadership ends like a hold, but its release is called a resignation.
        let ends = ["resigned"].into_iter().chain(super::meters::END_LABELS.iter().skip(1).copied());
        let failures = CampaignFailure::LABELS.iter();

        Self {
            leading: names::ELECTION_LEADING.gauge([label]),
            epoch: names::ELECTION_EPOCH.gauge([label]),
            wins: names::ELECTION_WINS.counter([label]),
            ends: ends.map(|end| names::ELECTION_ENDS.counter([label, ("end", end)])).collect(),
            ends_at_risk: names::ELECTION_ENDS.counter([label, ("end", "at_risk")]),
            failures: failures
                .map(|reason| names::ELECTION_FAILURES.counter([label, ("reason", reason)]))
                .collect(),
            overruns: names::ELECTION_OVERRUNS.counter([label]),
            stalls: names::ELECTION_STALLS.counter([label]),
            work_errors: names::ELECTION_WORK_ERRORS.counter([label]),
        }
    }

    #[allow(clippy::cast_precision_loss, reason = "epochs stay below 2^53")]
    pub(crate) fn won(&self, epoch: FencingToken) {
        self.leading.increment(1);
        self.epoch.set(epoch.get() as f64);
        self.wins.increment(1);
    }

    pub(crate) fn ended(&self, end: TermEnd) {
        self.leading.decrement(1);

        let lost = match end {
            TermEnd::AtRisk => return self.ends_at_risk.increment(1),
            TermEnd::Resigned => None,
            TermEnd::Lost(reason) => Some(reason),
        };
        if let Some(ends) = self.ends.get(super::meters::end_of(lost)) {
            ends.increment(1);
        }
    }

    pub(crate) fn failed(&self, why: CampaignFailure) {
        if let Some(failures) = self.failures.get(why as usize) {
            failures.increment(1);
        }
    }

    pub(crate) fn stalled(&self) {
        self.stalls.increment(1);
    }

    pub(crate) fn work_failed(&self) {
        self.work_errors.increment(1);
    }

    pub(crate) fn overran(&self) {
        self.overruns.increment(1);
    }
}
