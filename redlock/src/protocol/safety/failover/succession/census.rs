//! Counts sentinels by the ids of their processes, against the number that they report themselves.
//!
//! Addresses cannot be counted: one may lead to any sentinel, and several to the same one.
//!
//! A sentinel that restarts without its state while it is cut off reports a group of one. Only its
//! quorum, which comes from its configuration, shows that there are others.

use crate::id::Instant;

/// The smallest group that is believed when it reports that it has shrunk. A minority that is cut
/// off and reset reports the same.
const MIN_GROUP: usize = 3;
/// How many processes are remembered beyond the number of sentinels. Each restart adds one.
const MAX_FORMER: usize = 64;

/// The reply of a sentinel that has named a master.
#[derive(Debug)]
pub(crate) struct Naming<A> {
    /// The id of the sentinel's process.
    pub(crate) sentinel: String,
    /// Whether it has replied at an address in the client's own list.
    pub(crate) is_listed: bool,
    /// The number of sentinels that it knows, including itself. Zero if it does not say.
    pub(crate) group_size: usize,
    /// The number of sentinels that it needs to start a failover, if it says.
    pub(crate) quorum: Option<usize>,
    pub(crate) master: A,
    /// The replicas of that master, if the sentinel has listed all of them.
    pub(crate) replicas: Option<Vec<A>>,
    /// When the client began the round of queries that this reply belongs to.
    pub(crate) asked_at: Instant,
}

/// The latest reply of one process.
#[derive(Debug)]
pub(super) struct Witness<A> {
    id: String,
    /// Whether it has ever replied at an address in the client's own list.
    is_listed: bool,
    group_size: usize,
    pub(super) master: A,
    /// When it was asked for its first reply.
    known_since: Instant,
    /// When it was asked for a reply in an earlier round than its latest one.
    asked_before: Option<Instant>,
    asked_at: Instant,
    /// The replicas that it last listed for that master, and when it was asked for them.
    pub(super) replicas: Option<(Vec<A>, Instant)>,
}

impl<A> Witness<A> {
    /// When it was last asked before this round.
    fn asked_before(&self, round_at: Instant) -> Option<Instant> {
        if self.asked_at < round_at { Some(self.asked_at) } else { self.asked_before }
    }
}

/// The sentinels that have replied, and their total number.
#[derive(Debug)]
pub(super) struct Census<A> {
    /// The number of sentinels in the client's own list.
    pub(super) listed: usize,
    /// The greatest number that a sentinel has reported.
    pub(super) reported: usize,
    /// When a sentinel that reported this number was last asked.
    reported_at: Instant,
    /// The quorum that a sentinel has last reported.
    quorum: usize,
    witnesses: Vec<Witness<A>>,
}

impl<A> Default for Census<A> {
    fn default() -> Self {
        Self { listed: 0, reported: 0, reported_at: Instant::default(), quorum: 0, witnesses: Vec::new() }
    }
}

impl<A: PartialEq> Census<A> {
    /// The number of all sentinels. It includes those that are down, because a sentinel that is
    /// gone looks like one beyond a partition.
    pub(super) fn size(&self) -> usize {
        // Such sentinels may be cut off from the others, so count them as a minority.
        if self.is_below_quorum() {
            return self.size_by_quorum();
        }

        self.listed.max(self.reported).max(1)
    }

    /// Whether the sentinels know too few others to start a failover, and the list does not make
    /// them a minority. A group of the usual size is believed anyway, because a high quorum is also
    /// a way to suspend failovers.
    pub(super) fn is_below_quorum(&self) -> bool {
        self.reported < self.quorum.min(MIN_GROUP) && self.listed < self.size_by_quorum()
    }

    /// The smallest group in which sentinels below their quorum are a minority. It goes by the
    /// quorum, because two that have just started do not know each other yet.
    fn size_by_quorum(&self) -> usize {
        2 * self.quorum.clamp(2, MIN_GROUP) - 1
    }

    pub(super) fn record(&mut self, naming: Naming<A>) {
        let Naming { sentinel: id, is_listed, group_size, quorum, master, replicas, asked_at } = naming;
        let position = self.witnesses.iter().position(|witness| witness.id == id);
        if position.is_some_and(|position| self.witnesses[position].asked_at > asked_at) {
            return;
        }

        let earlier = position.map(|position| self.witnesses.remove(position));
        let known_since = earlier.as_ref().map_or(asked_at, |witness| witness.known_since);
        let asked_before = earlier.as_ref().and_then(|witness| witness.asked_before(asked_at));
        let is_listed = is_listed || earlier.as_ref().is_some_and(|witness| witness.is_listed);
        let earlier = earlier.filter(|witness| witness.master == master).and_then(|witness| witness.replicas);
        let replicas = replicas.map(|replicas| (replicas, asked_at)).or(earlier);
        self.witnesses.push(Witness {
            id,
            is_listed,
            group_size,
            master,
            known_since,
            asked_before,
            asked_at,
            replicas,
        });

        self.quorum = quorum.unwrap_or(self.quorum);
        if group_size >= self.reported {
            self.reported = group_size;
            self.reported_at = self.reported_at.max(asked_at);
        }
        self.accept_smaller_group();

        if self.witnesses.len() > self.size().saturating_add(MAX_FORMER) {
            self.witnesses.remove(0);
        }
    }

    /// Lowers the reported number once all members of a smaller group have reported that group, as
    /// they do after `SENTINEL RESET`.
    fn accept_smaller_group(&mut self) {
        let later: Vec<_> =
            self.witnesses.iter().filter(|witness| witness.asked_at > self.reported_at).collect();
        let size = later.iter().map(|witness| witness.group_size).max().unwrap_or(0);
        if size < MIN_GROUP {
            return;
        }

        let spans = later.iter().map(|witness| (witness.known_since, witness.asked_at));
        if let Some(at) = latest_overlap(spans, size) {
            self.reported = size;
            self.reported_at = at;
        }
    }

    /// The processes that name the master with these addresses.
    pub(super) fn naming(&self, master: &[A]) -> impl Iterator<Item = &Witness<A>> {
        self.witnesses.iter().filter(|witness| master.contains(&witness.master))
    }

    /// The latest instant after which `count` different sentinels have named this master.
    pub(super) fn named_by(&self, master: &[A], count: usize) -> Option<Instant> {
        latest_overlap(self.naming(master).map(|witness| (witness.known_since, witness.asked_at)), count)
    }

    /// The same for the sentinels in the client's own list.
    pub(super) fn named_by_listed(&self, master: &[A], count: usize) -> Option<Instant> {
        let listed = self.naming(master).filter(|witness| witness.is_listed);
        latest_overlap(listed.map(|witness| (witness.known_since, witness.asked_at)), count)
    }

    /// Whether each sentinel that was asked from `since` on counts the whole list, and the others
    /// that have replied. A slow one may still reply in the latest round, so this needs two rounds.
    pub(super) fn counts_all_listed(&self, since: Instant) -> bool {
        let recent = || self.witnesses.iter().filter(|witness| witness.asked_at >= since);
        let others = || recent().filter(|witness| !witness.is_listed);
        if !others().any(|witness| witness.asked_before >= Some(since)) {
            return false;
        }

        let mut sizes = recent().map(|witness| witness.group_size).filter(|&size| size > 0);
        let needed = self.listed.saturating_add(others().count());
        needed <= self.reported && sizes.all(|size| needed <= size)
    }

    /// Whether a sentinel outside the client's own list has replied.
    pub(super) fn has_unlisted(&self) -> bool {
        self.witnesses.iter().any(|witness| !witness.is_listed)
    }

    /// The latest instant after which `count` different sentinels have listed this master's
    /// replicas.
    pub(super) fn listed_by(&self, master: &[A], count: usize) -> Option<Instant> {
        let span = |witness: &Witness<A>| Some((witness.known_since, witness.replicas.as_ref()?.1));
        latest_overlap(self.naming(master).filter_map(span), count)
    }

    /// Whether the lists of this master's replicas would show one that has left. A sentinel that
    /// has forgotten most of the others has forgotten such a replica too, so its list counts only
    /// together with those of a majority.
    pub(super) fn knows_replicas(&self, master: &[A]) -> bool {
        let majority = self.size() / 2 + 1;
        let has_forgotten = |witness: &Witness<A>| (1..majority).contains(&witness.group_size);

        self.naming(master).any(|witness| witness.replicas.is_some() && !has_forgotten(witness))
            || self.listed_by(master, majority).is_some()
    }
}

/// The latest instant that lies within `count` of these spans, each from a process's first query to
/// a later one.
///
/// A sentinel gets a new id when it restarts. So two ids are only known to be two sentinels if both
/// were running at the same time.
fn latest_overlap(spans: impl Iterator<Item = (Instant, Instant)>, count: usize) -> Option<Instant> {
    let spans: Vec<_> = spans.collect();
    let running_at = |at: Instant| spans.iter().filter(|&&(start, end)| start <= at && at <= end).count();

    spans.iter().map(|&(_, end)| end).filter(|&end| running_at(end) >= count).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::safety::tests::at;

    /// Records replies: the sentinel, the size of its group, and the time.
    fn record(census: &mut Census<u8>, is_listed: bool, replies: &[(usize, usize, u64)]) {
        for &(id, group_size, millis) in replies {
            let sentinel = id.to_string();
            census.record(Naming {
                sentinel,
                is_listed,
                group_size,
                quorum: None,
                master: 0,
                replicas: None,
                asked_at: at(millis),
            });
        }
    }

    fn after(replies: &[(usize, usize, u64)]) -> Census<u8> {
        let mut census = Census::default();
        record(&mut census, true, replies);
        census
    }

    #[test]
    fn sentinel_stays_listed_when_it_replies_at_another_address() {
        assert_eq!(after(&[]).size(), 1);

        let mut census = after(&[(0, 3, 1)]);
        record(&mut census, false, &[(0, 3, 2)]);
        assert!(!census.has_unlisted());

        record(&mut census, false, &[(1, 3, 2)]);
        assert!(census.has_unlisted());
    }

    #[test]
    fn smaller_group_counts_only_if_all_its_members_report_it_later() {
        let size = |earlier: &[_], millis| {
            let smaller = [(0, 3, millis), (1, 3, millis), (2, 3, millis)];
            after(&[earlier, &smaller].concat()).size()
        };

        assert_eq!([4, 5, 6].map(|millis| size(&[(9, 5, 5)], millis)), [5, 5, 3]);
        assert_eq!(size(&[(9, 5, 1), (9, 5, 5)], 4), 5);
        assert_eq!(size(&[(9, 5, 5), (8, 5, 1)], 4), 5);
        assert_eq!(size(&[(9, 5, 1), (8, 4, 2)], 3), 5);
    }

    #[test]
    fn latest_report_of_the_greatest_group_counts() {
        let reported_at = |replies| after(replies).reported_at;
        assert_eq!([reported_at(&[(9, 5, 1), (8, 5, 5)]), reported_at(&[(9, 5, 5), (8, 5, 1)])], [at(5); 2]);
    }

    #[test]
    fn group_that_has_shrunk_needs_later_replies_to_shrink_again() {
        let census = after(&[(9, 5, 1), (0, 4, 5), (1, 4, 5), (2, 4, 5), (3, 4, 5)]);
        assert_eq!((census.size(), census.reported_at), (4, at(5)));
    }

    #[test]
    fn oldest_of_too_many_former_sentinels_is_forgotten() {
        let replies: Vec<_> = (0..MAX_FORMER + 10).map(|id| (id, 3, id as u64)).collect();
        let census = after(&replies);

        assert_eq!((census.witnesses.len(), &*census.witnesses[0].id), (MAX_FORMER + 3, "7"));
    }
}
