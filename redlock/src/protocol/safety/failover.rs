//! Sentinel: decides whether a master's grant counts, given that a planned failover may be
//! replacing that master.
//!
//! After a planned failover promotes a replica, the old master keeps accepting writes for about
//! 10 s, and most sentinels keep naming it for about 1 s. But the promoted replica disconnects from
//! it immediately. To detect that, the client asks the master for its list of replicas after each
//! grant:
//!
//! 1. A replica that has left is a [suspect]. Grants wait until it or the sentinels show whether it
//!    was promoted. After a promotion they fail.
//! 2. A renewal also waits until each replica has acknowledged it, or has left. Otherwise a renewal
//!    at the moment of the promotion would move the validity beyond the end of the key on the new
//!    master.
//!
//! A failing replica must not stop a healthy master, so both waits are limited. If a grant is
//! accepted although the evidence never arrived, the decision reports the remaining risk as a
//! [`Gap`].
//!
//! The type parameter `A` is the address of a server.
//!
//! # The cost of a failing replica
//! Each renewal waits until every replica has acknowledged it, for up to a sixth of the lock's TTL
//! and at most 1 s. For this purpose, the TTL includes any takeover delay or minimum hold time. A
//! waiting renewal does not hold up other calls.
//!
//! | the replica | effect |
//! |---|---|
//! | hangs | Renewals wait as above. Leaders keep running, because locks with a TTL below 19 s are renewed earlier, up to twice as often. Once the master drops it, grants wait as if it had stopped |
//! | stops | Grants wait until the sentinels have replied, because a proxy can refuse connections to a promoted replica too. If a sentinel hangs, that takes a sixth of the TTL and at most 1 s |
//! | vanishes without refusing connections | Grants wait once, for one node timeout. With a node timeout above 2 s, grants with a TTL above 40 s fail for the rest of that time |
//! | vanishes, while a sentinel is silent or denies `+sentinel\|replicas` | Grants wait for 1 s. They stop for up to 10 s if the replica's address still accepts connections, as behind a proxy |
//! | is detached by hand | That looks like a failover, and stops grants for up to 60 s |
#![cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Redis has sentinels"))]

pub(crate) mod claims;
pub(crate) mod succession;
pub(crate) mod suspect;
#[cfg(test)]
mod tests;

use std::mem::take;
use std::time::Duration;

use crate::id::Instant;
use crate::protections::Protections;
use suspect::{Inquiry, MAX_SILENCE, SentinelReport, Suspect};

/// The maximum number of replicas that are tracked.
pub(crate) const MAX_REPLICAS: usize = 64;
/// A renewal waits for the replicas for at most its TTL divided by this.
const ACK_PART_OF_TTL: u32 = 6;
/// The longest wait for an acknowledgement. Network latency alone would not explain a longer delay.
const MAX_ACK_WAIT: Duration = Duration::from_secs(1);

/// The longest time for which a replica that hangs or has stopped delays a renewal.
pub(crate) fn max_wait(ttl: Duration) -> Duration {
    (ttl / ACK_PART_OF_TTL).min(MAX_ACK_WAIT)
}

/// A master's list of its replicas.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Listing<A> {
    /// The time at which the list was requested. The list is no older than that.
    pub(crate) requested_at: Instant,
    pub(crate) replicas: Vec<ListedReplica<A>>,
}

/// An entry of a [`Listing`].
#[derive(Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(crate) struct ListedReplica<A> {
    pub(crate) address: A,
    /// The replication offset that it has acknowledged. `None` while it copies the master's data.
    pub(crate) acknowledged: Option<u64>,
    /// The time since its last acknowledgement. A healthy replica sends one each second.
    pub(crate) lag: Duration,
}

/// A position in the master's replication stream.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(test, derive(PartialEq, Eq, Hash))]
pub(crate) struct Position {
    pub(crate) offset: u64,
    /// The master had reached the offset by this time.
    pub(crate) reached_at: Instant,
}

/// A grant from the master that this client has not accepted or refused yet. The master's latest
/// list of replicas is newer than the grant.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingGrant {
    /// The lock's TTL, or zero for a release or a period record.
    pub(crate) ttl: Duration,
    /// The time that a server may take to reply.
    pub(crate) node_timeout: Duration,
    /// The position that the replicas must acknowledge. Only a renewal has one.
    pub(crate) position: Option<Position>,
}

/// The decision on a grant.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision<A> {
    /// The grant counts. Contains the gaps in its failover protection, if there are any.
    Count(Vec<Gap<A>>),
    /// The evidence is incomplete. Decide again after the master next lists its replicas.
    Wait,
    /// The master may have been replaced, so the grant fails.
    Refuse(Objection<A>),
}

/// Why the master's grants are currently rejected.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Objection<A> {
    /// This replica reports that it was promoted to master.
    Promoted(A),
    /// This replica has left, and a sentinel reports a failover.
    Reported(A),
    /// This replica has left, and we cannot rule out that it was promoted.
    Silent(A),
}

/// A gap in the protection against failovers: if this replica is promoted, the lock could get a
/// second holder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Gap<A> {
    /// It has not acknowledged a renewal in time.
    Lagging(A),
    /// It runs, but does not receive the master's writes.
    NotReplicating(A),
    /// It has left and does not reply, and the sentinels cannot rule out a promotion.
    Unexplained(A),
}

/// A replica that follows the master.
#[derive(Debug)]
#[cfg_attr(test, derive(Clone, PartialEq, Eq, Hash))]
struct Follower<A> {
    listed: ListedReplica<A>,
    /// The position of the oldest renewal that the replica has not acknowledged yet.
    outstanding: Option<Position>,
}

/// The replicas of one master. This state survives reconnects, so that a client that reconnects to
/// an old master still knows about a promotion.
#[derive(Debug)]
#[cfg_attr(test, derive(Clone, PartialEq, Eq, Hash))]
pub(crate) struct ReplicaSet<A> {
    /// The replicas that the sentinels have reported since the master's last [`Listing`]. Each
    /// comes with the time for which it had been silent.
    announced: Vec<(A, Duration)>,
    followers: Vec<Follower<A>>,
    listed_at: Instant,
    suspects: Vec<Suspect<A>>,
}

impl<A> Default for ReplicaSet<A> {
    fn default() -> Self {
        Self {
            announced: Vec::new(),
            followers: Vec::new(),
            listed_at: Instant::default(),
            suspects: Vec::new(),
        }
    }
}

impl<A: Clone + PartialEq> ReplicaSet<A> {
    /// Decides whether a grant counts.
    pub(crate) fn decide(
        &self,
        grant: &PendingGrant,
        protections: &Protections,
        now: Instant,
    ) -> Decision<A> {
        if !protections.planned_failover() {
            return Decision::Count(Vec::new());
        }

        let by_suspects = self.suspects.iter().map(|suspect| suspect.decide(grant, now));
        let by_followers = self.followers.iter().map(|follower| follower.decide(grant, self.listed_at));

        let mut silence = None;
        let mut must_wait = false;
        let mut all_gaps = Vec::new();
        for decision in by_suspects.chain(by_followers) {
            match decision {
                // Put this objection aside, in case another replica gives evidence of a promotion.
                // That takes priority, because releases must then go to the new master.
                Decision::Refuse(objection @ Objection::Silent(_)) => silence = silence.or(Some(objection)),
                Decision::Refuse(objection) => return Decision::Refuse(objection),
                Decision::Wait => must_wait = true,
                Decision::Count(gaps) => all_gaps.extend(gaps),
            }
        }

        if let Some(objection) = silence {
            return Decision::Refuse(objection);
        }
        if must_wait { Decision::Wait } else { Decision::Count(all_gaps) }
    }

    /// Records a replica that a sentinel lists. This is how a new client learns about a replica
    /// that left before it connected.
    pub(crate) fn announce(&mut self, address: A, silence: Duration) {
        if let Some((_, known)) = self.announced.iter_mut().find(|(known, _)| *known == address) {
            // Keep the shortest reported silence, because any sentinel that still reaches the
            // replica can promote it.
            *known = silence.min(*known);
            return;
        }

        if self.announced.len() < MAX_REPLICAS {
            self.announced.push((address, silence));
        }
    }

    /// Records a listing. Returns whether it shows a new suspect.
    pub(crate) fn update(&mut self, listing: Listing<A>, now: Instant) -> bool {
        let earlier_followers = take(&mut self.followers);
        let announced = take(&mut self.announced);

        self.listed_at = listing.requested_at;

        // A listed replica follows this master, so it is no longer a suspect.
        for listed in listing.replicas {
            self.suspects.retain(|suspect| suspect.address != listed.address);
            self.followers.push(Follower::new(listed, &earlier_followers));
        }
        self.suspects.retain(|suspect| !suspect.has_expired(now));

        let known_suspects = self.suspects.len();
        for follower in earlier_followers {
            // The lag is reported in whole seconds and is often 1 for a healthy replica, so only a
            // long lag counts as silence.
            let silence = if follower.has_stalled() { MAX_SILENCE } else { Duration::ZERO };
            self.suspect_if_missing(follower.listed.address, silence, now);
        }
        for (address, silence) in announced {
            self.suspect_if_missing(address, silence, now);
        }

        self.suspects.len() > known_suspects
    }

    /// Makes a known replica a suspect if the latest listing lacks it.
    fn suspect_if_missing(&mut self, address: A, silence: Duration, now: Instant) {
        let is_follower = self.followers.iter().any(|follower| follower.listed.address == address);
        let is_suspect = self.suspects.iter().any(|suspect| suspect.address == address);
        if is_follower || is_suspect || self.suspects.len() >= MAX_REPLICAS {
            return;
        }

        self.suspects.push(Suspect::new(address, silence, now));
    }

    /// Starts waiting for the replicas to acknowledge `position`, the point in the replication
    /// stream that includes the new renewals. Returns whether there is any replica to wait for.
    pub(crate) fn await_acks(&mut self, position: Position) -> bool {
        let mut is_outstanding = false;
        for follower in &mut self.followers {
            // Renewals do not wait for a replica that is still copying the master's data. `decide`
            // reports a gap for it.
            if follower.listed.acknowledged.is_some_and(|offset| offset < position.offset) {
                follower.outstanding.get_or_insert(position);
                is_outstanding = true;
            }
        }

        is_outstanding
    }

    /// Records the result of a query to a suspect.
    pub(crate) fn record_inquiry(&mut self, address: &A, inquiry: Inquiry) {
        self.update_suspect(address, |suspect| suspect.record_inquiry(inquiry));
    }

    /// Records what each sentinel reports about a suspect. `waited` is how long the queries have
    /// been running. They must have been sent after the replica left.
    pub(crate) fn record_sentinels(&mut self, address: &A, reports: &[SentinelReport], waited: Duration) {
        self.update_suspect(address, |suspect| suspect.record_sentinels(reports, waited));
    }

    fn update_suspect(&mut self, address: &A, record: impl FnOnce(&mut Suspect<A>)) {
        let Some(index) = self.suspects.iter().position(|suspect| suspect.address == *address) else {
            return;
        };

        record(&mut self.suspects[index]);
        if self.suspects[index].is_cleared() {
            self.suspects.remove(index);
        }
    }

    pub(crate) fn suspects(&self) -> Vec<A> {
        self.suspects.iter().map(|suspect| suspect.address.clone()).collect()
    }

    /// Whether the replies of the sentinels can still change a decision.
    pub(crate) fn needs_sentinels(&self) -> bool {
        self.suspects.iter().any(Suspect::needs_sentinels)
    }

    /// How long ago the most recent suspect left its master, or `None` if there are no current
    /// suspects.
    pub(crate) fn suspected_for(&self, now: Instant) -> Option<Duration> {
        let current = self.suspects.iter().filter(|suspect| !suspect.has_expired(now));
        current.map(|suspect| suspect.age(now)).min()
    }
}

impl<A: Clone + PartialEq> Follower<A> {
    /// Creates a follower from an entry of a new listing. If the replica was behind on a renewal
    /// and still is, the follower keeps that renewal's position.
    fn new(listed: ListedReplica<A>, earlier_followers: &[Self]) -> Self {
        let earlier = earlier_followers.iter().find(|earlier| earlier.listed.address == listed.address);
        let outstanding = earlier.and_then(|earlier| earlier.outstanding);

        // `None` is less than any `Some`, so a replica without an offset is behind.
        let is_behind = outstanding.is_some_and(|position| listed.acknowledged < Some(position.offset));

        Self { listed, outstanding: if is_behind { outstanding } else { None } }
    }

    fn has_stalled(&self) -> bool {
        self.listed.lag >= MAX_SILENCE
    }

    /// Decides on a grant as far as this replica is concerned.
    fn decide(&self, grant: &PendingGrant, listed_at: Instant) -> Decision<A> {
        // Only a renewal waits for acknowledgements.
        let Some(position) = grant.position else {
            return Decision::Count(Vec::new());
        };
        let Some(acknowledged) = self.listed.acknowledged else {
            return Decision::Count(vec![Gap::NotReplicating(self.listed.address.clone())]);
        };
        if acknowledged >= position.offset {
            return Decision::Count(Vec::new());
        }

        // Measure from the oldest unacknowledged renewal, so that a hung replica delays only the
        // first few renewals.
        let oldest = self.outstanding.unwrap_or(position);
        let behind_since = oldest.reached_at.min(position.reached_at);

        // Use the time of the listing rather than the current time, because this process may have
        // been paused since.
        let behind_for = listed_at.saturating_since(behind_since);
        if behind_for >= max_wait(grant.ttl) || self.has_stalled() {
            return Decision::Count(vec![Gap::Lagging(self.listed.address.clone())]);
        }

        Decision::Wait
    }
}
