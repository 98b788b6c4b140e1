//! Decides whether a replica that has left its master may be the next master.
//!
//! The replica's own reply is the best evidence, because it also shows a promotion by hand. If it gives none, the
//! sentinels decide. The one that leads a failover flags its replica as `promoted` before the promotion, and until it
//! names the new master. No other sentinel shows that flag, so all of them must reply.
//!
//! A refused connection is no reply, because it can come from a proxy before a running server. It never outweighs a report.

use std::time::Duration;

use super::{Decision, Gap, Objection, PendingGrant, max_wait};
use crate::id::Instant;

/// A replica that the sentinels do not name within this time was detached by hand. Sentinels can pause for 30 s (TILT).
const MAX_FAILOVER: Duration = Duration::from_secs(60);
/// A replica that is silent for this long is not being promoted: sentinels choose none that has been silent for 5 s.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(10);
/// Grants wait for evidence for this long after a replica has left. Later they fail at once.
const MAX_EVIDENCE_WAIT: Duration = Duration::from_secs(2);
/// A grant waits for the suspect's own reply for this part of its TTL at most, as for a node by default.
const REPLY_PART_OF_TTL: u32 = 20;

/// The result of a query to a suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Inquiry {
    /// It has succeeded its master.
    Promoted,
    /// It is still a replica, or the predecessor of its master.
    NotPromoted,
    /// It is a master with another history. It has probably restarted, which hides an earlier promotion.
    Restarted,
    /// Its address refuses connections. It has probably stopped.
    Stopped,
    /// It accepts connections, but has not replied in time.
    Silent,
    /// This client cannot connect or log in.
    Unreachable,
}

/// The result of a query to one sentinel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SentinelReport {
    /// It promotes a replica, or names the suspect as the master.
    Failover,
    /// It shows no promotion, and afterwards names no other master.
    NoFailover,
    /// Its address refuses connections. It has probably stopped.
    Stopped,
    /// It has not replied in time, denies its list of replicas, or names an unknown master.
    Unknown,
    /// Its first query has not ended.
    Pending,
}

impl SentinelReport {
    /// Whether this report outdates an earlier one of the same sentinel. A missing reply undoes no reply.
    fn replaces(self, earlier: Self) -> bool {
        match self {
            Self::Failover | Self::NoFailover => true,
            Self::Stopped => matches!(earlier, Self::Unknown | Self::Pending),
            Self::Unknown => earlier == Self::Pending,
            Self::Pending => false,
        }
    }
}

/// The conclusion from the reports of all sentinels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SentinelEvidence {
    /// At least one sentinel reports a failover.
    Failover,
    /// Most sentinels report none, and all others have stopped.
    NoFailover,
    /// A sentinel without a usable reply may be leading a failover.
    Inconclusive,
    /// The first queries have not ended.
    Pending,
}

impl SentinelEvidence {
    pub(super) fn of(reports: &[SentinelReport]) -> Self {
        if reports.contains(&SentinelReport::Failover) {
            return Self::Failover;
        }
        if reports.is_empty() || reports.contains(&SentinelReport::Pending) {
            return Self::Pending;
        }
        if reports.contains(&SentinelReport::Unknown) {
            return Self::Inconclusive;
        }

        // If most sentinels seem stopped, a gateway before them may be down instead.
        let replies = reports.iter().filter(|&&report| report == SentinelReport::NoFailover).count();
        if replies * 2 <= reports.len() {
            return Self::Inconclusive;
        }

        Self::NoFailover
    }
}

/// The time for which a grant waits for a suspect's own reply.
fn reply_time(grant: &PendingGrant) -> Duration {
    // A release has no validity that the wait could use up. It must not fail merely because the timeout is long.
    if grant.ttl.is_zero() {
        return grant.node_timeout.min(MAX_EVIDENCE_WAIT);
    }

    grant.node_timeout.min(grant.ttl / REPLY_PART_OF_TTL)
}

/// A replica that has left its master.
#[derive(Debug)]
#[cfg_attr(test, derive(Clone, PartialEq, Eq, Hash))]
pub(super) struct Suspect<A> {
    pub(super) address: A,
    /// The time at which this client noticed that.
    since: Instant,
    /// The time for which it had been silent by then.
    earlier_silence: Duration,
    /// `Silent` until the first query has ended.
    inquiry: Inquiry,
    /// It has confirmed its promotion. A missing reply does not undo that.
    was_promoted: bool,
    /// The report of each sentinel. Empty until the first queries have begun.
    reports: Vec<SentinelReport>,
    /// The time for which this client has waited for them. A pause of its process does not count.
    report_wait: Duration,
}

impl<A: Clone> Suspect<A> {
    pub(super) fn new(address: A, earlier_silence: Duration, now: Instant) -> Self {
        Self {
            address,
            since: now,
            earlier_silence,
            inquiry: Inquiry::Silent,
            was_promoted: false,
            reports: Vec::new(),
            report_wait: Duration::ZERO,
        }
    }

    /// Decides on a grant as far as this replica is concerned.
    pub(super) fn decide(&self, grant: &PendingGrant, now: Instant) -> Decision<A> {
        if self.was_promoted {
            return Decision::Refuse(Objection::Promoted(self.address.clone()));
        }

        let sentinels = SentinelEvidence::of(&self.reports);
        if sentinels == SentinelEvidence::Failover {
            return Decision::Refuse(Objection::Reported(self.address.clone()));
        }

        // Sentinels promote no replica that was silent for so long before it left.
        if self.earlier_silence >= MAX_SILENCE {
            return Decision::Count(Vec::new());
        }

        if sentinels == SentinelEvidence::Pending {
            // A replica that stops is a common event, so a sentinel that hangs must not stop the holders then.
            if self.seems_stopped() && self.report_wait >= max_wait(grant.ttl) {
                return Decision::Count(vec![Gap::Unexplained(self.address.clone())]);
            }
            return Decision::Wait;
        }

        let silence = self.earlier_silence.saturating_add(self.age(now));
        let is_unreachable = self.inquiry == Inquiry::Unreachable || self.seems_stopped();

        // The sentinels know nothing of a promotion by hand, so the replica first gets its time to reply.
        let reply_time = reply_time(grant).min(MAX_SILENCE);
        if sentinels == SentinelEvidence::NoFailover && (is_unreachable || silence >= reply_time) {
            return Decision::Count(Vec::new());
        }

        // A machine with a replica and a sentinel has probably failed. No further evidence will come.
        if is_unreachable || silence >= MAX_SILENCE {
            return Decision::Count(vec![Gap::Unexplained(self.address.clone())]);
        }

        if self.age(now) < MAX_EVIDENCE_WAIT {
            return Decision::Wait;
        }
        Decision::Refuse(Objection::Silent(self.address.clone()))
    }

    pub(super) fn record_inquiry(&mut self, inquiry: Inquiry) {
        self.inquiry = inquiry;
        if inquiry != Inquiry::Promoted {
            return;
        }

        // A sentinel that has shown no failover may have replied before it began.
        self.was_promoted = true;
        self.reports.clear();
    }

    /// Records the reports that one round of queries has brought so far, and the time for which it has run.
    pub(super) fn record_sentinels(&mut self, reports: &[SentinelReport], waited: Duration) {
        self.report_wait = self.report_wait.max(waited);
        self.reports.resize(reports.len(), SentinelReport::Pending);

        for (known, &report) in self.reports.iter_mut().zip(reports) {
            if report.replaces(*known) {
                *known = report;
            }
        }
    }

    /// Whether the suspicion has ended.
    pub(super) fn is_cleared(&self) -> bool {
        match self.inquiry {
            Inquiry::NotPromoted => true,
            Inquiry::Restarted => self.is_ruled_out_by_sentinels(),
            Inquiry::Stopped => !self.was_promoted && self.is_ruled_out_by_sentinels(),
            Inquiry::Promoted | Inquiry::Silent | Inquiry::Unreachable => false,
        }
    }

    /// Whether neither the replica confirms its promotion, nor the sentinels have ruled it out.
    pub(super) fn needs_sentinels(&self) -> bool {
        self.inquiry != Inquiry::Promoted && !self.is_ruled_out_by_sentinels()
    }

    /// Whether the process that has followed the master seems to have ended.
    fn seems_stopped(&self) -> bool {
        matches!(self.inquiry, Inquiry::Stopped | Inquiry::Restarted)
    }

    /// Whether every sentinel has replied that it does not promote this replica.
    fn is_ruled_out_by_sentinels(&self) -> bool {
        !self.reports.is_empty() && self.reports.iter().all(|&report| report == SentinelReport::NoFailover)
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        now.saturating_since(self.since)
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        self.age(now) >= MAX_FAILOVER
    }
}
