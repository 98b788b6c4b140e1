//! The holder of a lock, as the nodes describe it.

use std::cmp::Reverse;
use std::time::Duration;

use crate::engine::hold::description::stamp_of;
use crate::engine::hold::holder::Holder;
use crate::engine::hold::lease::HoldHandle;
use crate::engine::settings::DEFAULT_HANDOFF;
use crate::id::{FencingToken, LockName};
use crate::node::{Inspection, OwnerId};
use crate::protocol::safety::long_keys::outlasts;
use crate::protocol::safety::stamp::{Stamp, StampKind};

use super::LockView;

/// A holder counts as silent this long after its TTL, because some stores count whole seconds.
const SILENCE_MARGIN: Duration = Duration::from_secs(1);

/// Why a lock is taken. [`Holding::why`] puts it into words.
///
/// A holder of version 0.3 always counts as [`Live`](HoldReason::Live) until it is revoked. So does
/// one without fencing on Redis or memcached, and a dead one whose lock lasts for at most
/// 30 s and `max_ttl`. While a lock has time left from a long step that the holder no longer needs,
/// the time since the last renewal compares the holder's wall clock with ours.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HoldReason {
    /// The holder is renewing the lock, as far as the nodes show.
    Live,
    /// The work has ended, but it has dropped a [step](crate::Step) that may still take effect.
    AbandonedStep,
    /// The holder has died or is cut off, and a long step, TTL or minimum hold time keeps the lock.
    #[non_exhaustive]
    NotRenewed {
        /// The time since its last renewal.
        since: Duration,
    },
    /// The holder has stopped renewing, and its [takeover delay](crate::Lock::takeover_delay) keeps
    /// the lock.
    #[non_exhaustive]
    TakeoverDelay {
        /// The time since its last renewal.
        since: Duration,
    },
    /// The holder was [revoked](crate::Locks::revoke), and its keys have not expired yet.
    #[non_exhaustive]
    Revoked {
        /// The holder that was revoked, if it has described itself.
        holder: Option<Box<Holder>>,
    },
}

impl HoldReason {
    /// The reason for a key that is no tombstone, given its stamp and its age.
    fn of(stamp: Stamp, age: Duration) -> Self {
        match stamp.kind {
            StampKind::AbandonedStep => Self::AbandonedStep,
            _ if age <= stamp.ttl.saturating_add(SILENCE_MARGIN) => Self::Live,
            StampKind::TakeoverDelay => Self::TakeoverDelay { since: age },
            _ => Self::NotRenewed { since: age },
        }
    }
}

/// A holder that a quorum of nodes agrees on.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// The holder's description of itself, if it has left one.
    pub holder: Option<Holder>,
    /// How long it has held the lock. Compares the holder's wall clock with ours.
    pub held_for: Option<Duration>,
    /// How long a quorum of nodes will keep the lock if it is not renewed; `None` if it never
    /// expires.
    pub remaining: Option<Duration>,
    /// The highest fencing counter that a quorum of the holder's nodes has reached. The holder's
    /// token is this number, or a smaller one if the holder may hand the lock over within its
    /// process. The next holder's token is greater. `None` for readers.
    pub token: Option<FencingToken>,
    /// How many of the nodes that replied have granted the lock to this holder.
    pub votes: usize,
    /// If true, nobody holds the lock: its holder was [revoked](crate::Locks::revoke), and others
    /// are kept out until its validity would have ended. [`Holding::holder`] and
    /// [`Holding::held_for`] then tell who revoked it, and how long ago.
    pub is_revoked: bool,
    /// Why the lock is taken.
    pub reason: HoldReason,
    /// The number of [readers](LockView::readers) that this value stands for; 0 for an exclusive
    /// holder.
    pub readers: usize,
    /// Whether the acquisition spent its entire wait behind one and the same holder in this
    /// process.
    pub(crate) is_own: bool,
    /// The name of the lock, if its holder is gone and a forced revocation would free it sooner.
    pub(crate) stuck: Option<LockName>,
    /// How many fencing tokens belong to the holder, up to a node's counter.
    pub(crate) tokens: u64,
    /// Whether the holder may have reserved more `tokens` for handoffs, which only a stamp shows.
    pub(crate) may_have_more_tokens: bool,
    /// The greatest counters beside the holder's keys. They differ, because a node outside the
    /// holder's own quorum has drawn another number.
    pub(crate) counters: Box<[u64]>,
    pub(crate) is_on_all_nodes: bool,
}

impl Holding {
    /// Describes an owner by the replies that name it.
    pub(crate) fn of(view: &LockView, owner: OwnerId) -> Self {
        Self::of_replies(view, owner, view.replies().filter(|reply| reply.owner == Some(owner)).collect())
    }

    /// Describes an owner from its `replies`. For the remaining time and the counter, uses the
    /// highest value that a quorum reaches. With fewer replies than a quorum, uses the lowest
    /// value.
    pub(super) fn of_replies(view: &LockView, owner: OwnerId, replies: Vec<&Inspection>) -> Self {
        let votes = replies.len();

        // Take the n-th largest value with n = quorum: that many nodes have at least this value.
        let rank = view.quorum.size().min(votes).saturating_sub(1);
        let mut counters: Vec<u64> = replies.iter().filter_map(|reply| reply.counter).collect();
        counters.sort_unstable_by_key(|&counter| Reverse(counter));
        let counter = counters.get(rank).copied();

        // `Duration::MAX` stands for a key without an expiry.
        let lifetimes = replies.iter().map(|reply| reply.remaining.unwrap_or(Duration::MAX));
        let remaining = match nth_largest(lifetimes, rank) {
            Some(Duration::MAX) => None,
            remaining => remaining,
        };

        let newest = newest_stamp(&replies, view.at);
        let mut holder = most_frequent_holder(&replies);
        let mut reason = newest.map_or(HoldReason::Live, |(stamp, age)| HoldReason::of(stamp, age));
        if owner.is_tombstone() {
            let (revoker, former) = holder.map(Holder::split_revoker).unzip();
            holder = revoker;
            reason = HoldReason::Revoked { holder: former.flatten().map(Box::new) };
        }

        // A node that lags behind may show the token of an earlier holder. Keep only as many counters
        // as must come from the holder's quorum, whichever nodes are missing.
        let missing = view.quorum.nodes() - votes;
        counters.truncate(view.quorum.size().saturating_sub(missing).max(1));

        // Without fencing, Redis and memcached store no description, and the counter is another owner's.
        let tokens = newest.map_or(u64::from(holder.is_some()), |(stamp, _)| stamp.tokens);
        let may_have_more_tokens = newest.is_none() && holder.is_some();

        let holder = holder.filter(|holder| *holder != Holder::default());
        let since = holder.as_ref().and_then(|holder| holder.since);
        let held_for = since.map(|since| Duration::from_millis(view.at.saturating_sub(since)));

        let outlasts_force = newest.is_some_and(|(stamp, _)| outlasts(remaining, stamp.max_validity));
        let is_stuck = view.can_revoke && outlasts_force && reason != HoldReason::Live;

        Self {
            holder,
            held_for,
            remaining,
            token: counter.and_then(FencingToken::new),
            votes,
            is_revoked: owner.is_tombstone(),
            reason,
            readers: 0,
            is_own: false,
            stuck: is_stuck.then(|| view.name.clone()),
            tokens,
            may_have_more_tokens,
            counters: counters.into(),
            is_on_all_nodes: votes == view.quorum.nodes(),
        }
    }

    /// A token by which a revoker recognises this holder, if the same nodes reply to it. Without all
    /// replies, `token` may come from a node that lags behind.
    pub(crate) fn identifying_token(&self) -> Option<FencingToken> {
        let greatest = self.counters.first().copied().and_then(FencingToken::new);
        let token = if self.is_on_all_nodes { self.token? } else { greatest? };
        self.has_token(token).then_some(token)
    }

    /// Whether this is the holder's fencing token, or one that a node has drawn in its place.
    pub(crate) fn has_token(&self, token: FencingToken) -> bool {
        let mut distances = self.counters.iter().filter_map(|counter| counter.checked_sub(token.get()));
        distances.any(|distance| distance < self.tokens || self.is_first_of_default_span(distance))
    }

    /// Whether a token this far below the counter is the first one of a holder with the default
    /// `handoff`. Those in between are refused: with a lower setting, earlier holders have had
    /// them.
    fn is_first_of_default_span(&self, distance: u64) -> bool {
        self.may_have_more_tokens && distance == u64::from(DEFAULT_HANDOFF)
    }

    /// The client that has acquired the lock, even if it was revoked since.
    pub(crate) fn original_holder(&self) -> Option<&Holder> {
        match &self.reason {
            HoldReason::Revoked { holder } => holder.as_deref(),
            _ => self.holder.as_ref(),
        }
    }

    /// Describes a holder in this process that kept an acquisition waiting until it gave up. The
    /// `Busy` error then points out that the caller may have been waiting for a lock that it holds
    /// itself.
    ///
    /// `shown` is the holder that an inspection found. If there is none, the description comes from
    /// local state.
    pub(crate) fn of_this_process(hold: &HoldHandle, shown: Option<Self>) -> Self {
        let now = hold.lease.now();
        if let Some(shown) = shown {
            return Self { is_own: true, ..shown };
        }

        Self {
            holder: None,
            held_for: Some(now.saturating_since(hold.acquired_at)),
            remaining: Some(hold.valid_until().saturating_since(now)),
            token: hold.token,
            votes: 0,
            is_revoked: false,
            reason: HoldReason::Live,
            readers: 0,
            is_own: true,
            stuck: None,
            tokens: 1,
            may_have_more_tokens: false,
            counters: Box::default(),
            is_on_all_nodes: false,
        }
    }
}

/// The value at index `n` in descending order.
fn nth_largest<T: Ord + Copy>(all: impl Iterator<Item = T>, n: usize) -> Option<T> {
    let mut all: Vec<T> = all.collect();
    all.sort_unstable();
    all.into_iter().rev().nth(n)
}

/// The holder that appears in the most replies. Nodes can disagree, because some may still have the
/// text from before the last renewal.
fn most_frequent_holder(replies: &[&Inspection]) -> Option<Holder> {
    let all: Vec<Holder> =
        replies.iter().filter_map(|reply| reply.description.as_ref()).map(Holder::from).collect();
    all.iter().max_by_key(|&one| all.iter().filter(|&other| other == one).count()).cloned()
}

/// The time since a node's latest grant, for display. If an earlier request has left the key more
/// time than the latest one asked for, only the wall clocks show it.
fn shown_age(stamp: Stamp, remaining: Duration) -> Duration {
    if outlasts(Some(remaining), stamp.key_time) { stamp.wall_age } else { stamp.age(remaining) }
}

/// The stamp of the latest grant on any node, and its age.
fn newest_stamp(replies: &[&Inspection], at: u64) -> Option<(Stamp, Duration)> {
    let with_age = |reply: &&Inspection| {
        let stamp = stamp_of(reply.description.as_ref()?, at)?;
        Some((stamp, shown_age(stamp, reply.remaining?)))
    };

    // No stamp follows that of an abandoned step, whatever the rounding of the ages.
    replies
        .iter()
        .filter_map(with_age)
        .min_by_key(|&(stamp, age)| (stamp.kind != StampKind::AbandonedStep, age))
}
