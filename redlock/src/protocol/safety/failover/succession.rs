//! Sentinel: keeps the locks of a master that is cut off from outlasting its successor's
//! quarantine.
//!
//! A successor grants nothing until `max_ttl` after it has got its marker. So a lock on the old
//! master is safe if it ends within `max_ttl` of an instant at which no successor had a marker.
//! [`Succession`] keeps the latest such instant. Either of two proofs advances it:
//!
//! 1. **Every known replica has acknowledged data that the master wrote after that instant.** None
//!    of them had been promoted by then. One that has been away [may not count](attachment).
//! 2. **At least half of the sentinels have named the master after that instant.** A successor gets
//!    its marker only once more than half have named it, and one sentinel is in both groups. A
//!    sentinel does not return to a master that it has replaced, so it named the old one first.
//!    Sentinels are [counted by their ids](census).
//!
//! The second proof and the marker each need their share twice: of all sentinels, and of those in
//! the client's list. Another client may count only that list, because it is of version 0.3, or
//! because its sentinels have forgotten the others. A majority of the list and half of all
//! sentinels need not have a member in common.
//!
//! A proof may be too old for a lock's whole time. The grant then counts as if it had been
//! requested that much earlier, so the difference is [deducted](Succession::deduction) from its
//! validity.
//!
//! Each instant is the time at which a request was sent, so late replies cannot make a proof seem
//! newer. The type parameter `A` is the address of a server.

mod attachment;
mod census;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::{Listing, MAX_REPLICAS};
use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::restart::DEFAULT_MAX_TTL;
pub(crate) use attachment::Tenure;
use attachment::{Attachment, Look, MAX_UNWATCHED};
use census::Census;
pub(crate) use census::Naming;

/// The earliest instant for which a lock needs proof to gain its whole validity, if its request was
/// sent at `sent`. A key that outlasts `max_ttl` needs a new proof, which covers as much of it as
/// any proof can.
pub(crate) fn proof_needed(
    sent: Instant,
    ttl: Duration,
    max_ttl: Duration,
    is_max_ttl_stated: bool,
) -> Instant {
    // A value that only the marker stores is lost if the successor is empty. Its quarantine then
    // has the default length.
    let quarantine = if is_max_ttl_stated { max_ttl } else { max_ttl.min(DEFAULT_MAX_TTL.get()) };
    sent.saturating_sub(quarantine.saturating_sub(ttl))
}

/// The evidence that the master has no successor, and that it may become one itself.
#[derive(Debug)]
pub(crate) struct Succession<A> {
    census: Census<A>,
    master: Option<Master<A>>,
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
    /// Whether the sentinels have [listed the replicas](Census::knows_replicas). Only that shows
    /// one that left before the client connected.
    has_sentinels_list: bool,
    /// Its replication offset at some time after this instant.
    checkpoint: Option<(u64, Instant)>,
    /// When its latest listing was requested.
    watched_at: Option<Instant>,
    /// Whether its latest listing lacked the acknowledgement of a replica.
    misses_replica: bool,
    /// Whether its latest listing on this connection had every replica that is known now.
    leads_all_servers: bool,
}

#[derive(Debug)]
struct Replica<A> {
    address: A,
    /// The addresses that its host name resolves to. A master and its sentinels often list one
    /// server in different ways.
    resolved: Vec<A>,
    listed_at: Instant,
    attachment: Attachment,
}

impl<A> Default for Succession<A> {
    fn default() -> Self {
        Self { census: Census::default(), master: None }
    }
}

impl<A: Clone + PartialEq> Succession<A> {
    /// Whether the master had no successor at `needed`, or later.
    pub(crate) fn proves(&self, needed: Instant, protections: &Protections) -> bool {
        let proven_at = self.master.as_ref().and_then(|master| master.proven_at);
        proven_at >= Some(needed) || !protections.no_successor()
    }

    /// The time to take off the validity of a grant that needs proof as of `needed`. `None` if that
    /// is more than `leeway`, so the grant must wait for a newer proof.
    pub(crate) fn deduction(
        &self,
        needed: Instant,
        leeway: Duration,
        protections: &Protections,
    ) -> Option<Duration> {
        if self.proves(needed, protections) {
            return Some(Duration::ZERO);
        }

        let deduction = needed.saturating_since(self.master.as_ref()?.proven_at?);
        (deduction <= leeway).then_some(deduction)
    }

    /// Whether the master may get a new marker: more than half of the sentinels have named it since
    /// it was chosen. Its predecessor's clients can then get no newer proof from the others.
    ///
    /// So must more than half of the listed ones, unless no predecessor can be running. Sentinels
    /// list a former master as a replica, so none is running if every replica follows this master.
    /// But sentinels that are reset during a partition forget that master, and the sentinels on its
    /// side. So they must also still count the listed ones.
    pub(crate) fn may_get_marker(&self, protections: &Protections) -> bool {
        let Some(master) = &self.master else { return false };
        let named_at = self.census.named_by(&master.addresses, self.sentinels() / 2 + 1);
        let is_named_by_group = named_at >= Some(master.chosen_at);

        let named_at = self.census.named_by_listed(&master.addresses, self.census.listed / 2 + 1);
        let is_named_by_list = named_at >= Some(master.chosen_at);

        let has_no_predecessor = master.leads_all_servers && self.census.counts_all_listed(master.chosen_at);

        (is_named_by_group && (is_named_by_list || has_no_predecessor)) || !protections.no_successor()
    }

    /// The number of all sentinels.
    pub(crate) fn sentinels(&self) -> usize {
        self.census.size()
    }

    /// The number of sentinels by their own reports, or zero if none has reported it.
    pub(crate) fn reported_sentinels(&self) -> usize {
        self.census.reported
    }

    /// Whether the sentinels count as a minority, because they know fewer than their own quorum.
    pub(crate) fn are_sentinels_below_quorum(&self) -> bool {
        self.census.is_below_quorum()
    }

    /// Whether a sentinel outside the client's list has ever replied.
    pub(crate) fn has_heard_unlisted_sentinel(&self) -> bool {
        self.census.has_unlisted()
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

    /// The replicas that do not count at `now`, only because the client has not watched them.
    pub(crate) fn unwatched_replicas(&self, max_ttl: Duration, now: Instant) -> Vec<A> {
        let Some(master) = &self.master else { return Vec::new() };
        let is_unwatched = |replica: &&Replica<A>| {
            replica.attachment.is_uncertain() && !replica.attachment.counts(now, master.proven_at, max_ttl)
        };
        master.replicas.iter().filter(is_unwatched).map(|replica| replica.address.clone()).collect()
    }

    /// Records the number of sentinels in the client's list. There are at least that many.
    pub(crate) fn record_listed_sentinels(&mut self, count: usize) {
        self.census.listed = count;
    }

    /// Starts a connection to the master at these `addresses`, which the client has chosen by
    /// asking the sentinels from `chosen_at` on.
    pub(crate) fn follow(&mut self, addresses: Vec<A>, chosen_at: Instant) {
        let earlier = self
            .master
            .take()
            .filter(|master| master.addresses.iter().any(|known| addresses.contains(known)));
        let proven_at = earlier.as_ref().and_then(|master| master.proven_at);
        let watched_at = earlier.as_ref().and_then(|master| master.watched_at);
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
            watched_at,
            misses_replica: false,
            leads_all_servers: false,
        });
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

    /// Records how long a replica has followed the master, by the servers' replies to queries that
    /// were sent at `asked_at`.
    pub(crate) fn record_tenure(&mut self, address: &A, tenure: Tenure, asked_at: Instant) {
        let mut replicas = self.master.iter_mut().flat_map(|master| &mut master.replicas);
        if let Some(replica) = replicas.find(|replica| replica.address == *address) {
            replica.attachment.vouch(tenure, asked_at);
        }
    }

    pub(crate) fn record_naming(&mut self, naming: Naming<A>) {
        self.census.record(naming);
        self.adopt_lists();
        self.prove_by_sentinels();
    }

    /// Records the master's list of replicas and its replication offset, from a reply that has
    /// arrived `now`.
    pub(crate) fn record_listing(
        &mut self,
        listing: &Listing<A>,
        offset: u64,
        max_ttl: Duration,
        now: Instant,
    ) {
        let Some(master) = &mut self.master else { return };
        for listed in &listing.replicas {
            master.remember(&listed.address, listing.requested_at);
        }
        master.watch(listing, now);

        let acknowledged = master.acknowledged_by_all(listing);
        master.misses_replica = acknowledged.is_none();

        // Sentinels that were reset during a partition know no replica, which proves nothing.
        let has_all_replicas = acknowledged.is_some() && !listing.replicas.is_empty();
        master.leads_all_servers = has_all_replicas && listing.requested_at >= master.chosen_at;

        // Keep a checkpoint until it is passed, because a busy master is always ahead of its
        // replicas.
        match master.checkpoint {
            Some((passed, at)) if acknowledged > Some(passed) => {
                master.prove_by_replicas(listing, at, max_ttl)
            }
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
        let Some(master) = &mut self.master else { return };
        let by_group = self.census.named_by(&master.addresses, self.census.size().div_ceil(2));
        let by_list = self.census.named_by_listed(&master.addresses, self.census.listed.div_ceil(2));

        if let (Some(by_group), Some(by_list)) = (by_group, by_list) {
            master.prove(by_group.min(by_list));
        }
    }

    /// Adds the replicas that the sentinels list for this master. They stay if a sentinel goes on
    /// to name one of them.
    fn adopt_lists(&mut self) {
        let Some(master) = &mut self.master else { return };

        let witnesses = self.census.naming(&master.addresses);
        let mut lists: Vec<_> = witnesses.filter_map(|witness| witness.replicas.clone()).collect();

        // A replica that is in no sentinel's latest list cannot be promoted. Drop those first,
        // because a full table would have no room for the listed ones.
        if let Some(oldest) = self.census.listed_by(&master.addresses, self.census.size()) {
            // Any older list is from a process that has ended.
            lists.retain(|&(_, listed_at)| listed_at >= oldest);

            let is_listed = |address: &A| lists.iter().any(|(replicas, _)| replicas.contains(address));
            master.replicas.retain(|replica| replica.listed_at >= oldest || is_listed(&replica.address));
        }

        master.has_sentinels_list |= self.census.knows_replicas(&master.addresses);
        for (replicas, listed_at) in lists {
            for replica in &replicas {
                master.remember(replica, listed_at);
            }
        }
    }
}

impl<A: Clone + PartialEq> Master<A> {
    fn prove(&mut self, at: Instant) {
        self.proven_at = self.proven_at.max(Some(at));
    }

    /// Advances the proof to `at`, unless a listed replica may have granted a lock that was still
    /// valid then.
    fn prove_by_replicas(&mut self, listing: &Listing<A>, at: Instant, max_ttl: Duration) {
        let mut listed = self.replicas.iter().filter(|replica| replica.is_in(listing));
        if listed.all(|replica| replica.attachment.counts(at, self.proven_at, max_ttl)) {
            self.prove(at);
        }
    }

    /// Compares each known replica with a listing that has arrived `now`.
    fn watch(&mut self, listing: &Listing<A>, now: Instant) {
        let is_recent = |at: &Instant| now.saturating_since(*at) <= MAX_UNWATCHED;
        let look = Look {
            received_at: now,
            is_continuous: self.watched_at.as_ref().is_some_and(is_recent),
            recent_proof: self.proven_at.filter(is_recent),
        };
        self.watched_at = Some(listing.requested_at);

        for replica in &mut self.replicas {
            let entries: Vec<_> =
                listing.replicas.iter().filter(|listed| listed.address == replica.address).collect();
            replica.attachment.observe(&entries, look);
        }
    }

    /// Adds a listed replica. One entry beyond [`MAX_REPLICAS`] shows that there are too many.
    fn remember(&mut self, address: &A, listed_at: Instant) {
        if let Some(known) = self.replicas.iter_mut().find(|known| known.address == *address) {
            known.listed_at = known.listed_at.max(listed_at);
            return;
        }

        self.leads_all_servers = false;
        if self.replicas.len() <= MAX_REPLICAS {
            self.replicas.push(Replica {
                address: address.clone(),
                resolved: Vec::new(),
                listed_at,
                attachment: Attachment::default(),
            });
        }
    }

    /// The lowest offset that a known replica has acknowledged, or the greatest number if there is
    /// no replica. `None` if one is missing from the listing, or if there may be unknown ones.
    fn acknowledged_by_all(&self, listing: &Listing<A>) -> Option<u64> {
        if !self.has_sentinels_list || self.replicas.len() > MAX_REPLICAS {
            return None;
        }

        let is_listed = |replica: &&Replica<A>| replica.is_in(listing);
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
    fn is_in(&self, listing: &Listing<A>) -> bool {
        listing.replicas.iter().any(|listed| listed.address == self.address)
    }

    fn is_at(&self, address: &A) -> bool {
        self.address == *address || self.resolved.contains(address)
    }

    fn is_same(&self, other: &Self) -> bool {
        self.is_at(&other.address) || other.is_at(&self.address)
    }
}
