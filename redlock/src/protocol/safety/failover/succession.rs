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

/// The earliest instant for which a lock needs proof, if its request was sent at `sent`. A key
/// that outlasts `max_ttl` needs a new proof, which covers as much of it as any proof can.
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
    /// Its address, followed by any others under which sentinels name the same process.
    addresses: Vec<A>,
    /// When the client began to ask the sentinels for its present connection.
    chosen_at: Instant,
    /// The latest instant at which it had no successor.
    proven_at: Option<Instant>,
    /// Each replica that it or a sentinel has listed. A replica that has left may have been
    /// promoted, so it stays until no sentinel knows it.
    replicas: Vec<Replica<A>>,
    /// Whether a sentinel has listed the replicas. Only that shows one that left before the client
    /// connected.
    has_sentinels_list: bool,
    /// Its replication offset at some time after this instant.
    checkpoint: Option<(u64, Instant)>,
    /// Whether its latest listing lacked the acknowledgement of a replica.
    misses_replica: bool,
}

#[derive(Debug)]
struct Replica<A> {
    address: A,
    /// The addresses that its host name resolves to. A master and its sentinels often list one
    /// server in different ways.
    resolved: Vec<A>,
    listed_at: Instant,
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

    /// The addresses of all known replicas.
    pub(crate) fn replicas(&self) -> Vec<A> {
        let replicas = self.master.iter().flat_map(|master| &master.replicas);
        replicas.map(|replica| replica.address.clone()).collect()
    }

    /// Starts a connection to the master at these `addresses`, which the client has chosen by
    /// asking its `sentinels` from `chosen_at` on.
    pub(crate) fn follow(&mut self, addresses: Vec<A>, sentinels: usize, chosen_at: Instant) {
        let earlier = self
            .master
            .take()
            .filter(|master| master.addresses.iter().any(|known| addresses.contains(known)));
        let proven_at = earlier.as_ref().and_then(|master| master.proven_at);
        let has_sentinels_list = earlier.as_ref().is_some_and(|master| master.has_sentinels_list);
        let replicas = earlier.map(|master| master.replicas).unwrap_or_default();

        // Drop the checkpoint, because a restarted master counts its offsets anew.
        self.master = Some(Master {
            addresses,
            chosen_at,
            proven_at,
            replicas,
            has_sentinels_list,
            checkpoint: None,
            misses_replica: false,
        });
        self.sentinels = sentinels;
        self.adopt_lists();
        self.prove_by_sentinels();
    }

    /// Records further addresses under which sentinels name the process of the master at `address`.
    pub(crate) fn record_aliases(&mut self, address: &A, aliases: Vec<A>) {
        let Some(master) = self.master.as_mut().filter(|master| master.addresses.contains(address)) else {
            return;
        };
        for alias in aliases {
            if !master.addresses.contains(&alias) {
                master.addresses.push(alias);
            }
        }

        self.adopt_lists();
        self.prove_by_sentinels();
    }

    /// Records the addresses that a replica's host name resolves to.
    pub(crate) fn record_lookup(&mut self, name: &A, resolved: Vec<A>) {
        let mut replicas = self.master.iter_mut().flat_map(|master| &mut master.replicas);
        if let Some(replica) = replicas.find(|replica| replica.address == *name) {
            replica.resolved = resolved;
        }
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

        self.adopt_lists();
        self.prove_by_sentinels();
    }

    /// Records the master's list of replicas, and its replication offset in the same reply.
    pub(crate) fn record_listing(&mut self, listing: &Listing<A>, offset: u64) {
        let Some(master) = &mut self.master else { return };
        for listed in &listing.replicas {
            master.remember(&listed.address, listing.requested_at);
        }

        let acknowledged = master.acknowledged_by_all(listing);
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

    /// Adds the replicas that the sentinels list for this master. They stay if a sentinel goes on
    /// to name one of them.
    fn adopt_lists(&mut self) {
        let Some(master) = &mut self.master else { return };

        let namings = self.namings.iter().filter(|naming| master.addresses.contains(&naming.master));
        let lists: Vec<_> = namings.filter_map(|naming| naming.replicas.as_ref()).collect();

        // A replica that is in no sentinel's latest list cannot be promoted. Drop those first,
        // because a full table would have no room for the listed ones.
        if lists.len() >= self.sentinels
            && let Some(oldest) = lists.iter().map(|&&(_, listed_at)| listed_at).min()
        {
            let is_listed = |address: &A| lists.iter().any(|(replicas, _)| replicas.contains(address));
            master.replicas.retain(|replica| replica.listed_at >= oldest || is_listed(&replica.address));
        }

        for (replicas, listed_at) in lists {
            master.has_sentinels_list = true;
            for replica in replicas {
                master.remember(replica, *listed_at);
            }
        }
    }

    fn namings_of_master(&self) -> impl Iterator<Item = &Naming<A>> {
        let addresses = self.master.as_ref().map_or(&[][..], |master| &master.addresses);
        self.namings.iter().filter(|naming| addresses.contains(&naming.master))
    }
}

impl<A: Clone + PartialEq> Master<A> {
    fn prove(&mut self, at: Instant) {
        self.proven_at = self.proven_at.max(Some(at));
    }

    /// Adds a listed replica. One entry beyond [`MAX_REPLICAS`] shows that there are too many.
    fn remember(&mut self, address: &A, listed_at: Instant) {
        if let Some(known) = self.replicas.iter_mut().find(|known| known.address == *address) {
            known.listed_at = known.listed_at.max(listed_at);
            return;
        }

        if self.replicas.len() <= MAX_REPLICAS {
            self.replicas.push(Replica { address: address.clone(), resolved: Vec::new(), listed_at });
        }
    }

    /// The lowest offset that a known replica has acknowledged, or the greatest number if there is
    /// no replica. `None` if one is missing from the listing, or if there may be unknown ones.
    fn acknowledged_by_all(&self, listing: &Listing<A>) -> Option<u64> {
        if !self.has_sentinels_list || self.replicas.len() > MAX_REPLICAS {
            return None;
        }

        let is_listed =
            |replica: &&Replica<A>| listing.replicas.iter().any(|listed| listed.address == replica.address);
        for replica in &self.replicas {
            // Sentinels can list the master among its own replicas, after a failover or under a
            // second name.
            let is_master = self.addresses.iter().any(|address| replica.is_at(address));
            if !is_master && !self.replicas.iter().filter(is_listed).any(|listed| listed.is_same(replica)) {
                return None;
            }
        }

        let mut lowest = u64::MAX;
        for listed in &listing.replicas {
            lowest = lowest.min(listed.acknowledged?);
        }
        Some(lowest)
    }
}

impl<A: PartialEq> Replica<A> {
    fn is_at(&self, address: &A) -> bool {
        self.address == *address || self.resolved.contains(address)
    }

    fn is_same(&self, other: &Self) -> bool {
        self.is_at(&other.address) || other.is_at(&self.address)
    }
}
