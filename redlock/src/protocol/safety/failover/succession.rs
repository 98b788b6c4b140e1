//! Sentinel: keeps the locks of a master that is cut off from outlasting its successor's
//! quarantine.
//!
//! A successor grants nothing until `max_ttl` after it has got its marker. So a lock on the old
//! master is safe if it ends within `max_ttl` of an instant at which no successor had a marker.
//! [`Succession`] keeps the latest such instant. Either of two proofs advances it:
//!
//! 1. **Every known replica has acknowledged data that the master wrote after that instant.** None
//!    of them had been promoted by then.
//! 2. **At least half of the sentinels have named the master after that instant.** A successor gets
//!    its marker only once more than half have named it, and one sentinel is in both groups. A
//!    sentinel does not return to a master that it has replaced, so it named the old one first.
//!
//! Each instant is the time at which a request was sent, so late replies cannot make a proof seem
//! newer. The type parameter `A` is the address of a server or sentinel.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::{Listing, MAX_REPLICAS};
use crate::id::Instant;
use crate::protections::Protections;

/// The earliest instant for which a lock needs proof, if its request was sent at `sent`.
pub(crate) fn proof_needed(sent: Instant, ttl: Duration, max_ttl: Duration) -> Instant {
    sent.saturating_sub(max_ttl.saturating_sub(ttl))
}

/// The evidence that the master has no successor, and that it may become one itself.
#[derive(Debug)]
pub(crate) struct Succession<A> {
    /// The number of sentinels in the client's list.
    sentinels: usize,
    /// The latest reply of each sentinel that has named a master.
    namings: Vec<Naming<A>>,
    master: Option<Master<A>>,
}

#[derive(Debug)]
struct Naming<A> {
    sentinel: A,
    master: A,
    asked_at: Instant,
    /// The replicas that this sentinel last listed for that master, and when it was asked for them.
    replicas: Option<(Vec<A>, Instant)>,
}

/// The master that the client follows.
#[derive(Debug)]
struct Master<A> {
    address: A,
    /// When the client began to ask the sentinels for its present connection.
    chosen_at: Instant,
    /// The latest instant at which it had no successor.
    proven_at: Option<Instant>,
    /// Each replica that it has listed, and when it last did. A replica that has left may have been
    /// promoted, so it stays until the sentinels do not know it either.
    replicas: Vec<(A, Instant)>,
    /// Its replication offset at some time after this instant.
    checkpoint: Option<(u64, Instant)>,
    /// Whether its latest listing lacked the acknowledgement of a replica.
    misses_replica: bool,
}

impl<A> Default for Succession<A> {
    fn default() -> Self {
        Self { sentinels: 0, namings: Vec::new(), master: None }
    }
}

impl<A: Clone + PartialEq> Succession<A> {
    /// Whether the master had no successor at `needed`, or later.
    pub(crate) fn proves(&self, needed: Instant, protections: &Protections) -> bool {
        let proven_at = self.master.as_ref().and_then(|master| master.proven_at);
        proven_at >= Some(needed) || !protections.no_successor()
    }

    /// Whether the master may get a new marker: more than half of the sentinels have named it since
    /// it was chosen. Its predecessor's clients can then get no newer proof from the others.
    pub(crate) fn may_get_marker(&self, protections: &Protections) -> bool {
        let Some(master) = &self.master else { return false };
        let recent = self.namings_of_master().filter(|naming| naming.asked_at >= master.chosen_at);
        recent.count() * 2 > self.sentinels || !protections.no_successor()
    }

    /// Whether only the sentinels can advance the proof, by the master's latest listing.
    pub(crate) fn misses_replica(&self) -> bool {
        self.master.as_ref().is_some_and(|master| master.misses_replica)
    }

    /// Starts a connection to a master, which the client has chosen by asking its `sentinels` from
    /// `chosen_at` on.
    pub(crate) fn follow(&mut self, address: &A, sentinels: usize, chosen_at: Instant) {
        let earlier = self.master.take().filter(|master| master.address == *address);
        let proven_at = earlier.as_ref().and_then(|master| master.proven_at);
        let replicas = earlier.map(|master| master.replicas).unwrap_or_default();

        // Drop the checkpoint, because a restarted master counts its offsets anew.
        self.master = Some(Master {
            address: address.clone(),
            chosen_at,
            proven_at,
            replicas,
            checkpoint: None,
            misses_replica: false,
        });
        self.sentinels = sentinels;
        self.prove_by_sentinels();
    }

    /// Records that a sentinel has named `master`, with its `replicas` if it has listed them.
    pub(crate) fn record_naming(
        &mut self,
        sentinel: &A,
        master: &A,
        replicas: Option<Vec<A>>,
        asked_at: Instant,
    ) {
        let position = self.namings.iter().position(|naming| naming.sentinel == *sentinel);
        if position.is_some_and(|position| self.namings[position].asked_at > asked_at) {
            return;
        }

        let earlier = position.map(|position| self.namings.swap_remove(position));
        let earlier = earlier.filter(|naming| naming.master == *master).and_then(|naming| naming.replicas);
        let replicas = replicas.map(|replicas| (replicas, asked_at)).or(earlier);
        self.namings.push(Naming { sentinel: sentinel.clone(), master: master.clone(), asked_at, replicas });

        self.forget_removed_replicas();
        self.prove_by_sentinels();
    }

    /// Records the master's list of replicas, and its replication offset in the same reply.
    pub(crate) fn record_listing(&mut self, listing: &Listing<A>, offset: u64) {
        let Some(master) = &mut self.master else { return };
        master.remember(listing);

        let acknowledged = self.acknowledged_by_all(listing);
        let Some(master) = &mut self.master else { return };
        master.misses_replica = acknowledged.is_none();

        // Keep a checkpoint until it is passed, because a busy master is always ahead of its
        // replicas.
        match master.checkpoint {
            Some((passed, at)) if acknowledged > Some(passed) => master.prove(at),
            Some((pending, _)) if pending != offset => return,
            _ => {}
        }
        master.checkpoint = Some((offset, listing.requested_at));

        // A master without any replica need not wait for the next listing.
        if acknowledged.is_some() && listing.replicas.is_empty() {
            master.prove(listing.requested_at);
        }
    }

    /// The lowest offset that a known replica has acknowledged, or the greatest number if there is
    /// no replica. `None` if one is missing from the listing, or if there may be unknown ones.
    fn acknowledged_by_all(&self, listing: &Listing<A>) -> Option<u64> {
        let master = self.master.as_ref()?;
        let mut monitored = self.namings_of_master().filter_map(|naming| naming.replicas.as_ref()).peekable();

        // A master forgets a replica that has left. So a new client needs a sentinel's list, or the
        // sentinels' proof that none has been promoted so far.
        let is_complete = monitored.peek().is_some() || master.proven_at.is_some();
        if !is_complete || master.replicas.len() > MAX_REPLICAS {
            return None;
        }

        // A sentinel that has missed a failover still lists the new master as a replica.
        let monitored =
            monitored.flat_map(|(replicas, _)| replicas).filter(|&replica| *replica != master.address);
        for replica in master.replicas.iter().map(|(replica, _)| replica).chain(monitored) {
            if !listing.replicas.iter().any(|listed| listed.address == *replica) {
                return None;
            }
        }

        let mut lowest = u64::MAX;
        for listed in &listing.replicas {
            lowest = lowest.min(listed.acknowledged?);
        }
        Some(lowest)
    }

    fn prove_by_sentinels(&mut self) {
        let mut times: Vec<_> = self.namings_of_master().map(|naming| naming.asked_at).collect();
        times.sort_unstable();

        let half = self.sentinels.div_ceil(2).max(1);
        if let Some(&at) = times.iter().rev().nth(half - 1)
            && let Some(master) = &mut self.master
        {
            master.prove(at);
        }
    }

    /// Forgets the replicas that left before every sentinel's latest list. Those lists still have
    /// each one that can be promoted.
    fn forget_removed_replicas(&mut self) {
        let lists = self.namings_of_master().filter_map(|naming| naming.replicas.as_ref());
        let times: Vec<_> = lists.map(|&(_, at)| at).collect();
        if times.len() < self.sentinels {
            return;
        }

        if let Some(&oldest) = times.iter().min()
            && let Some(master) = &mut self.master
        {
            master.replicas.retain(|&(_, listed_at)| listed_at >= oldest);
        }
    }

    fn namings_of_master(&self) -> impl Iterator<Item = &Naming<A>> {
        let address = self.master.as_ref().map(|master| &master.address);
        self.namings.iter().filter(move |naming| Some(&naming.master) == address)
    }
}

impl<A: Clone + PartialEq> Master<A> {
    fn prove(&mut self, at: Instant) {
        self.proven_at = self.proven_at.max(Some(at));
    }

    /// Adds the listed replicas. One entry beyond [`MAX_REPLICAS`] shows that there are too many.
    fn remember(&mut self, listing: &Listing<A>) {
        for listed in &listing.replicas {
            self.replicas.retain(|(known, _)| *known != listed.address);
            if self.replicas.len() <= MAX_REPLICAS {
                self.replicas.push((listed.address.clone(), listing.requested_at));
            }
        }
    }
}
