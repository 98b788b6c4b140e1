//! Decides whether a replica that has left its master may be the next master.
//!
//! The replica's own reply is the best evidence, because it also reveals a manual promotion. If it
//! does not reply, we ask the sentinels. The sentinel that leads a failover flags the chosen
//! replica as `promoted`, from before the promotion until it announces the new master. Only that
//! sentinel shows the flag, so all of them must reply.
//!
//! A refused connection does not count as a reply, because it may come from a proxy in front of a
//! running server. It never overrides a sentinel's report.

use std::time::Duration;

use super::{Decision, Gap, Objection, PendingGrant, max_wait};
use crate::id::Instant;

/// How long a replica stays a suspect. If the sentinels have not announced it as the new master by
/// then, we assume that it was detached manually. The value allows for Sentinel's TILT mode, a
/// pause of 30 s.
const MAX_FAILOVER: Duration = Duration::from_secs(60);
/// A replica that is silent for this long is not being promoted: sentinels never choose one that
/// has been silent for 5 s.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(10);
/// How long grants wait for evidence, counted from when the replica left. After that they fail
/// immediately.
const MAX_EVIDENCE_WAIT: Duration = Duration::from_secs(2);
/// The time allowed for a suspect's own reply is at most the lock's TTL divided by this. The
/// default node timeout is the same fraction of the TTL.
const REPLY_PART_OF_TTL: u32 = 20;

/// The result of a query to a suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Inquiry {
    /// It was promoted to replace its master.
    Promoted,
    /// The suspect is still a replica, or it is a former master that the current master has
    /// replaced.
    NotPromoted,
    /// The suspect is a master with an unrelated replication history. It has probably restarted, so
    /// we cannot tell whether it was promoted before that.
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
    /// The sentinel is promoting a replica, or already names the suspect as the master.
    Failover,
    /// The sentinel reports no promotion, and a follow-up query does not name a different master.
    NoFailover,
    /// Its address refuses connections. It has probably stopped.
    Stopped,
    /// It did not reply in time, refuses to list its replicas, or names an unknown master.
    Unknown,
    /// Its first query has not ended.
    Pending,
}

impl SentinelReport {
    /// Whether this report supersedes an earlier one from the same sentinel. A failed query never
    /// replaces an actual reply.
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
    /// A majority of sentinels report that there is no failover, and all others have stopped.
    NoFailover,
    /// A failover cannot be ruled out, because it may be led by a sentinel that gave no usable
    /// reply.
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

        // Require actual replies from a majority. If most sentinels seem stopped, the real cause
        // may be a failed gateway in front of them.
        let replies = reports.iter().filter(|&&report| report == SentinelReport::NoFailover).count();
        if replies * 2 <= reports.len() {
            return Self::Inconclusive;
        }

        Self::NoFailover
    }
}

/// The time for which a grant waits for a suspect's own reply.
fn reply_time(grant: &PendingGrant) -> Duration {
    // A release has no TTL to limit the wait. Cap it anyway, so that a long node timeout cannot
    // make the release fail.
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
    /// When this client noticed that the replica had left.
    since: Instant,
    /// How long the replica had been silent at our last check before it left.
    earlier_silence: Duration,
    /// The result of the latest query to this replica. It is `Silent` until the first query has
    /// ended.
    inquiry: Inquiry,
    /// Whether the replica has ever confirmed its promotion. This stays set even if it stops
    /// replying.
    was_promoted: bool,
    /// The report of each sentinel. Empty until the first queries have begun.
    reports: Vec<SentinelReport>,
    /// How long this client has waited for the reports, excluding any time for which its process
    /// was paused.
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

        if sentinels == SentinelEvidence::Pending {
            // If the replica seems to have stopped or hung, wait only briefly for the sentinels.
            // That is routine, and must not block lock holders just because a sentinel hangs. Do
            // wait, though: a hung replica may have recovered since we last saw its lag.
            let seems_down = self.seems_stopped() || self.earlier_silence >= MAX_SILENCE;
            if seems_down && self.report_wait >= max_wait(grant.ttl) {
                return Decision::Count(vec![Gap::Unexplained(self.address.clone())]);
            }
            return Decision::Wait;
        }

        let silence = self.earlier_silence.saturating_add(self.age(now));
        let is_unreachable = self.inquiry == Inquiry::Unreachable || self.seems_stopped();

        // Accept the grant if the sentinels report no failover. They would not know about a manual
        // promotion, though, so first give a reachable replica time to reply.
        let reply_time = reply_time(grant).min(MAX_SILENCE);
        if sentinels == SentinelEvidence::NoFailover && (is_unreachable || silence >= reply_time) {
            return Decision::Count(Vec::new());
        }

        // Accept the grant and report the risk, because no further evidence will come. A machine
        // that hosts both a replica and a sentinel has probably failed.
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

        // Discard the reports, because the sentinels may have replied before the failover began.
        self.was_promoted = true;
        self.reports.clear();
    }

    /// Records the reports received so far in one round of queries, and how long that round has
    /// been running.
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

    /// Whether the promotion is still in doubt: the replica has not confirmed it, and the sentinels
    /// have not ruled it out.
    pub(super) fn needs_sentinels(&self) -> bool {
        self.inquiry != Inquiry::Promoted && !self.is_ruled_out_by_sentinels()
    }

    /// Whether the replica's original process seems to have exited.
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
