//! Tracks one owner token on the nodes, from its first request until all its keys are known to be
//! gone.
//!
//! The session does not send anything itself. It returns the requests that are due, records their
//! replies, and decides each round. Methods that depend on the time take it as an argument.

mod account;
mod release;
mod round;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::clocks::allow_for_slew;
use super::validation::{Evidence, Rejection, Servers, Validated, validate_reply};
use crate::id::{Incarnation, Instant};
use crate::protections::Protections;
use crate::protocol::{Fencing, LostReason, NodeMask, Quorum, Vote, VoteTally};
pub(crate) use account::KeyEffect;
use account::NodeAccount;
use release::Releases;
pub(crate) use release::{ReleaseEvent, ReleaseReply, ReleaseState};
use round::{Kind, Round};

/// The rounds and the release of one owner token. Every held lock has a session, so keep it small.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockSession {
    quorum: Quorum,
    pub(super) protections: Protections,
    /// What this owner may have left on each node.
    nodes: Box<[NodeAccount]>,
    /// The undecided rounds: usually one during an acquire or extension, and none otherwise.
    rounds: Vec<Round>,
    /// How many rounds were begun.
    begun: u32,
    /// Whether any extension was allowed to create a key.
    may_be_restored: bool,
    valid_until: Instant,
    /// Whether a node has deducted time from `valid_until`.
    pub(super) is_shortened: bool,
    /// The furthest end of validity that any round has asked for, whether or not the round
    /// succeeded.
    requested_until: Instant,
    release: ReleaseState,
    /// The tally of the nodes' replies to the release. `None` unless a caller has asked for the
    /// outcome.
    releases: Option<Box<Releases>>,
}

/// The round that a vote belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RoundId(u32);

/// The times of a round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoundRequest {
    /// No node runs the request after this point.
    pub(crate) deadline: Instant,
    /// How long a node may keep the key after `deadline`, including clock drift.
    pub(crate) keeps_for: Duration,
    /// Until when the lock is valid if a quorum grants.
    pub(crate) valid_until: Instant,
}

/// A request that is to be sent to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextRequest {
    /// Raises the name's fencing counter to at least `to`, before the deadline.
    Raise { node: usize, round: RoundId, to: u64, deadline: Instant },
    /// Removes the owner's key. If earlier requests to this node got no reply, `unknown_until` is
    /// the latest time at which they could still run.
    Release { node: usize, unknown_until: Option<Instant> },
}

/// The result of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Conclusion {
    /// A quorum has granted. After a fenced acquire, a quorum also stores `token`.
    Held { valid_until: Instant, token: Option<u64> },
    /// Too many nodes lack the owner's key for a quorum to remain.
    Lost(LostReason),
    /// The round failed, so the validity is unchanged.
    Failed,
}

/// A [`Vote`] in an acquire or an extension, with its round, its node and its effects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoteEvent {
    pub(crate) round: RoundId,
    pub(crate) node: usize,
    /// `None` if the request has failed, or its reply does not count.
    pub(crate) vote: Option<Validated<Vote>>,
    /// The name's fencing counter on that node.
    pub(crate) counter: Option<Validated<u64>>,
    /// Whether the node knows that `counter` was stored by a writer. This only matters when a
    /// reader extends its lock.
    pub(crate) is_writers_counter: bool,
    /// The time that this grant takes off the round's validity.
    pub(crate) deduction: Duration,
    /// Whether the request left a key on the node, or `None` if it was not allowed to create one.
    /// This is separate from `vote`, because a grant leaves a key even if its vote is rejected.
    pub(crate) key_effect: Option<KeyEffect>,
}

impl VoteEvent {
    /// An unknown vote for a node whose request is still open. It can only make a round fail.
    pub(crate) fn missing(round: RoundId, node: usize) -> Self {
        Self {
            round,
            node,
            vote: None,
            counter: None,
            is_writers_counter: false,
            deduction: Duration::ZERO,
            key_effect: None,
        }
    }
}

impl LockSession {
    pub(crate) fn new(quorum: Quorum, protections: Protections) -> Self {
        Self {
            quorum,
            protections,
            nodes: vec![NodeAccount::default(); quorum.nodes()].into(),
            rounds: Vec::new(),
            begun: 0,
            may_be_restored: false,
            valid_until: Instant::from_nanos(0),
            is_shortened: false,
            requested_until: Instant::from_nanos(0),
            release: ReleaseState::NotStarted,
            releases: None,
        }
    }

    /// Begins to acquire: the caller sends a request to every node.
    pub(crate) fn acquire(&mut self, times: &RoundRequest, is_fenced: bool) -> RoundId {
        for node in &mut self.nodes {
            node.record_request(times.deadline, times.keeps_for);
        }

        let fencing = is_fenced.then(|| Fencing::new(self.quorum));
        self.begin(times.valid_until, Kind::Acquire { fencing, raised: NodeMask::default() })
    }

    /// Lets the next extension restore the key on nodes whose last grant has expired. The current
    /// validity does not depend on them, so they can be treated like nodes that never voted.
    pub(crate) fn lapse_grants(&mut self, now: Instant) {
        self.nodes.iter_mut().for_each(|node| node.lapse(self.valid_until, now));
    }

    /// Begins to extend: the caller sends a request to every node. `incarnations` are the current
    /// incarnations of the nodes. Returns the nodes that may create the key.
    pub(crate) fn extend(
        &mut self,
        times: &RoundRequest,
        incarnations: &[Option<Incarnation>],
    ) -> (RoundId, NodeMask) {
        // Never restore keys once the release has begun, because a restored key could outlive it.
        let session_may_restore = self.protections.restore() && !self.is_closing();

        let mut restored = NodeMask::default();
        for (index, (node, &incarnation)) in self.nodes.iter_mut().zip(incarnations).enumerate() {
            let node_may_restore = node.may_restore(incarnation) || !self.protections.restore_new_only();
            if session_may_restore && node_may_restore {
                restored.insert(index);
                self.may_be_restored = true;
                node.record_request(times.deadline, times.keeps_for);
            } else {
                node.record_prolongation(times.deadline, times.keeps_for);
            }
        }

        let round = self.begin(times.valid_until, Kind::Extend { before: times.deadline });
        (round, restored)
    }

    /// Opens a round that awaits one reply from each node.
    fn begin(&mut self, valid_until: Instant, kind: Kind) -> RoundId {
        self.begun = self.begun.wrapping_add(1);
        self.requested_until = self.requested_until.max(valid_until);
        let id = RoundId(self.begun);

        // Reserve room for just one round. A session seldom has two, and a plain push would
        // allocate for four.
        self.rounds.reserve_exact(1);
        self.rounds.push(Round {
            id,
            votes: VoteTally::new(self.quorum),
            servers: Servers::default(),
            valid_until,
            deduction: Duration::ZERO,
            open: self.quorum.nodes(),
            kind,
        });

        id
    }

    /// Records a reply in the node's account, and in its round if that is still open.
    #[inline]
    pub(crate) fn on_reply(&mut self, reply: VoteEvent) {
        let VoteEvent { round, node, vote, counter, deduction, key_effect, .. } = reply;
        let vote = vote.map_or(Vote::Unknown, Validated::into_inner);

        // Record the effect even if the round has ended, because a key that was created late must
        // be released too.
        let adopts_stragglers = self.protections.adopt_stragglers();
        if let Some(key_effect) = key_effect
            && (adopts_stragglers || self.round(round).is_some())
        {
            debug_assert!(
                !adopts_stragglers || self.nodes.get(node).is_none_or(NodeAccount::awaits_reply),
                "a reply has no request"
            );
            self.record_key_effect(node, key_effect);
        }

        // Record how long the lock may depend on this node's grant. A late reply's round may
        // already be gone, so use the furthest validity that any round has requested as an upper
        // bound.
        let has_key = vote == Vote::Granted || matches!(key_effect, Some(KeyEffect::Key(_)));
        if has_key && let Some(account) = self.nodes.get_mut(node) {
            account.record_grant(self.requested_until);
        }

        if !deduction.is_zero()
            && let Some(round) = self.round(round)
        {
            round.deduct(deduction);
        }

        self.on_vote(round, node, vote, counter.map(Validated::into_inner));
    }

    /// Records in the node's account whether a finished request created a key.
    pub(crate) fn record_key_effect(&mut self, node: usize, effect: KeyEffect) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.record_reply(effect);
        }
    }

    /// Decides whether a reply counts for its round. It may be a vote, or the reply to a request to
    /// raise a fencing counter. A round counts each server once.
    #[inline]
    pub(crate) fn validate_vote(
        &mut self,
        round: RoundId,
        node: usize,
        reply: &Evidence,
    ) -> Result<Validated, Rejection> {
        let Some(round) = self.rounds.iter_mut().find(|open| open.id == round) else {
            // The round has ended, so there is no need to detect duplicate servers. The other
            // checks still apply.
            return validate_reply(node, reply, &mut Servers::default(), &self.protections);
        };

        validate_reply(node, reply, &mut round.servers, &self.protections)
    }

    /// Counts a node's first vote in an open round.
    pub(crate) fn on_vote(&mut self, round: RoundId, node: usize, vote: Vote, counter: Option<u64>) {
        let Some(round) = self.round(round) else { return };

        let is_first_vote = round.votes.record(node, vote);
        if is_first_vote {
            round.record_reply(node, counter);
        }
    }

    /// Records a node's counter after a raise. A raise brings a granting node's counter up to the
    /// lock's token.
    pub(crate) fn on_raise(&mut self, round: RoundId, node: usize, counter: Option<u64>) {
        if let Some(round) = self.round(round) {
            round.record_reply(node, counter);
        }
    }

    fn round(&mut self, id: RoundId) -> Option<&mut Round> {
        self.rounds.iter_mut().find(|round| round.id == id)
    }

    /// Returns the requests that are due, which raise fencing counters or release keys. The session
    /// records them as sent, so the caller must send them.
    #[inline]
    pub(crate) fn next_requests(&mut self, now: Instant) -> Vec<NextRequest> {
        let mut due = Vec::new();
        for round in &mut self.rounds {
            round.raise(now, &self.protections, &mut due);
        }

        // Avoid allocating in the common case where no release is due.
        if !self.is_closing() || !self.nodes.iter().any(|node| node.is_due(now)) {
            return due;
        }

        due.reserve(self.nodes.len());
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if node.is_due(now) {
                let unknown_until = node.release();
                due.push(NextRequest::Release { node: index, unknown_until });
            }
        }

        due
    }

    /// Whether a round is decided, so that whoever waits for it is to be woken.
    pub(crate) fn is_decided(&self, id: RoundId, now: Instant) -> bool {
        let round = self.rounds.iter().find(|round| round.id == id);
        round.is_none_or(|round| round.conclusion(now, &self.protections).is_some())
    }

    /// Ends a round and returns its result, or returns `None` if it is still undecided. This is the
    /// only method that extends the validity, and it does so only if `may_hold` is true.
    pub(crate) fn conclude(&mut self, id: RoundId, may_hold: bool, now: Instant) -> Option<Conclusion> {
        // A round that was already cancelled or concluded cannot extend the validity.
        let Some(round) = self.rounds.iter().find(|round| round.id == id) else {
            return Some(Conclusion::Failed);
        };
        let conclusion = round.conclusion(now, &self.protections)?;
        debug_assert!(
            !matches!(conclusion, Conclusion::Held { .. }) || round.votes.has_quorum(),
            "a minority grants the lock"
        );

        let is_extension = matches!(round.kind, Kind::Extend { .. });
        let is_shortened = !round.deduction.is_zero();
        self.forget(id);
        let Conclusion::Held { valid_until, token } = conclusion else { return Some(conclusion) };

        // Fail if the caller may no longer hold the lock, or if the release has begun and may have
        // removed the keys.
        if !may_hold || self.is_closing() {
            return Some(Conclusion::Failed);
        }

        // An expired lock stays lost, however late the loss is noticed.
        if is_extension && now >= self.valid_until && self.protections.extend_in_time() {
            return Some(Conclusion::Failed);
        }

        debug_assert!(
            now < valid_until || !self.protections.validity_check(),
            "a late quorum grants the lock"
        );

        // An extension may request less time than remains. Nodes never shorten a key's TTL, so keep
        // the longer validity.
        if valid_until > self.valid_until {
            self.valid_until = valid_until;
            self.is_shortened = is_shortened;
        }
        Some(Conclusion::Held { valid_until: self.valid_until, token })
    }

    /// Takes `lost_time` off the validity, and off the one that each open round asks for. Nodes may
    /// have granted such a round before their clocks jumped. The rest allows for a slew.
    pub(super) fn shorten(&mut self, lost_time: Duration, now: Instant) {
        self.valid_until = allow_for_slew(self.valid_until.saturating_sub(lost_time), now);
        for round in &mut self.rounds {
            round.valid_until = allow_for_slew(round.valid_until.saturating_sub(lost_time), now);
        }
    }

    /// Drops a round that nobody is waiting for. The node accounts keep tracking its requests.
    pub(crate) fn forget(&mut self, id: RoundId) {
        self.rounds.retain(|round| round.id != id);

        // Free the memory, because a held lock usually has no open round.
        self.rounds.shrink_to_fit();
        if !self.protections.adopt_stragglers() {
            self.nodes.iter_mut().for_each(NodeAccount::forget_awaited);
        }
    }

    /// Whether the lock has a single node, and an extension may have recreated the key there. Once
    /// true, this stays true, because the reply to that extension can get lost.
    pub(super) fn may_be_restored_on_only_node(&self) -> bool {
        self.may_be_restored && self.quorum.nodes() == 1
    }

    /// The end of the validity.
    pub(crate) fn valid_until(&self) -> Instant {
        self.valid_until
    }

    /// The furthest end of validity that any round has asked for.
    pub(crate) fn requested_until(&self) -> Instant {
        self.requested_until
    }
}

/// Views for the model checker.
#[cfg(feature = "testing")]
impl LockSession {
    /// The number of nodes that have granted in an open round.
    pub(crate) fn grants(&self, id: RoundId) -> usize {
        let Some(round) = self.rounds.iter().find(|round| round.id == id) else { return 0 };

        (0..self.quorum.nodes()).filter(|&node| round.votes.vote(node) == Some(Vote::Granted)).count()
    }

    /// Hashes one node's state for symmetry reduction. Valid only before release.
    pub(crate) fn hash_node(
        &self,
        index: usize,
        incarnation: Option<Incarnation>,
        into: &mut impl std::hash::Hasher,
    ) {
        use std::hash::Hash;
        let Some(node) = self.nodes.get(index) else { return };
        (node.may_restore(incarnation), node.needs_release()).hash(into);
        for round in &self.rounds {
            (round.votes.vote(index) == Some(Vote::Granted)).hash(into);
            if let Kind::Acquire { fencing: Some(fencing), raised } = &round.kind {
                (fencing.stored(index), raised.contains(index)).hash(into);
            }
        }
    }
}
