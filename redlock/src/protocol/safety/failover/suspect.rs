//! Decides whether a replica that has left its master may be the next master.
//!
//! The replica's own reply is the best evidence, because it also shows a promotion by hand. If it gives none, the
//! sentinels decide. The one that leads a failover flags its replica as `promoted` before the promotion, and until it
//! names the new master. No other sentinel shows that flag, so all of them must reply.

use std::time::Duration;

use super::{Decision, Gap, Objection, PendingGrant};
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inquiry {
    /// It has succeeded its master.
    Promoted,
    /// It replies, and has not succeeded its master.
    NotPromoted,
    /// Nothing listens at its address.
    Stopped,
    /// It accepts connections, but has not replied in time.
    Silent,
    /// This client cannot connect or log in.
    Unreachable,
}

/// The result of a query to one sentinel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SentinelReport {
    /// It promotes a replica, or names a suspect as the master.
    Failover,
    /// It shows no promotion, and afterwards names no other master.
    NoFailover,
    /// Nothing listens at its address, so it leads no failover.
    Stopped,
    /// It has not replied in time, denies its list of replicas, or names an unknown master.
    Unknown,
}

/// The conclusion from the reports of all sentinels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SentinelEvidence {
    /// At least one sentinel reports a failover.
    Failover,
    /// Most sentinels report none, and all others have stopped.
    NoFailover,
    /// A sentinel without a usable reply may be leading a failover.
    Inconclusive,
}

impl SentinelEvidence {
    pub(crate) fn of(reports: &[SentinelReport]) -> Self {
        if reports.contains(&SentinelReport::Failover) {
            return Self::Failover;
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

/// A replica that has left its master.
#[derive(Debug)]
pub(super) struct Suspect<A> {
    pub(super) address: A,
    /// The time at which this client noticed that.
    since: Instant,
    /// The time for which it had been silent by then.
    earlier_silence: Duration,
    /// `Silent` until the first query has ended.
    inquiry: Inquiry,
    /// `None` until the first queries have ended.
    sentinels: Option<SentinelEvidence>,
}

impl<A: Clone> Suspect<A> {
    pub(super) fn new(address: A, earlier_silence: Duration, now: Instant) -> Self {
        Self { address, since: now, earlier_silence, inquiry: Inquiry::Silent, sentinels: None }
    }

    /// Decides on a grant as far as this replica is concerned.
    pub(super) fn decide(&self, grant: &PendingGrant, now: Instant) -> Decision<A> {
        if self.inquiry == Inquiry::Promoted {
            return Decision::Refuse(Objection::Promoted(self.address.clone()));
        }
        if self.sentinels == Some(SentinelEvidence::Failover) {
            return Decision::Refuse(Objection::Reported(self.address.clone()));
        }

        // Sentinels promote no replica that was silent for so long before it left.
        if self.earlier_silence >= MAX_SILENCE {
            return Decision::Count(Vec::new());
        }
        let Some(sentinels) = self.sentinels else {
            return Decision::Wait;
        };

        let silence = self.earlier_silence.saturating_add(self.age(now));
        let is_unreachable = self.inquiry == Inquiry::Unreachable;

        // The sentinels know nothing of a promotion by hand, so the replica first gets its time to reply.
        let reply_time = grant.node_timeout.min(grant.ttl / REPLY_PART_OF_TTL).min(MAX_SILENCE);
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

    /// Returns whether the result ends the suspicion.
    pub(super) fn record_inquiry(&mut self, inquiry: Inquiry) -> bool {
        if inquiry == Inquiry::NotPromoted {
            return true;
        }

        // A missing reply undoes no promotion.
        if self.inquiry == Inquiry::Promoted {
            return false;
        }

        self.inquiry = inquiry;

        // A server that does not run cannot grant locks as a second master.
        inquiry == Inquiry::Stopped
    }

    pub(super) fn record_sentinels(&mut self, evidence: SentinelEvidence) {
        // A missing reply undoes no earlier conclusion.
        if evidence == SentinelEvidence::Inconclusive && self.sentinels.is_some() {
            return;
        }

        self.sentinels = Some(evidence);
    }

    /// Whether neither the replica has confirmed its promotion, nor the sentinels have ruled it out.
    pub(super) fn needs_sentinels(&self) -> bool {
        self.inquiry != Inquiry::Promoted && self.sentinels != Some(SentinelEvidence::NoFailover)
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        now.saturating_since(self.since)
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        self.age(now) >= MAX_FAILOVER
    }
}
