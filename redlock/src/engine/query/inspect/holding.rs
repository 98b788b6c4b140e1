//! The holder of a lock, as the nodes describe it.

use std::time::Duration;

use crate::engine::hold::holder::Holder;
use crate::engine::hold::lease::Hold;
use crate::id::FencingToken;
use crate::node::{Description, Inspection, OwnerId};

use super::LockView;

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
    /// The number of [readers](LockView::readers) that this value stands for; 0 for an exclusive
    /// holder.
    pub readers: usize,
    /// Whether the acquisition spent its entire wait behind one and the same holder in this
    /// process.
    pub(crate) is_own: bool,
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
        let counter = nth_largest(replies.iter().filter_map(|reply| reply.counter), rank);

        // `Duration::MAX` stands for a key without an expiry.
        let lifetimes = replies.iter().map(|reply| reply.remaining.unwrap_or(Duration::MAX));
        let remaining = match nth_largest(lifetimes, rank) {
            Some(Duration::MAX) => None,
            remaining => remaining,
        };

        let holder = most_frequent_description(&replies).map(Holder::from);
        let since = holder.as_ref().and_then(|holder| holder.since);
        let held_for = since.map(|since| Duration::from_millis(view.at.saturating_sub(since)));

        Self {
            holder,
            held_for,
            remaining,
            token: counter.and_then(FencingToken::new),
            votes,
            is_revoked: owner.is_tombstone(),
            readers: 0,
            is_own: false,
        }
    }

    /// Describes a holder in this process that kept an acquisition waiting until it gave up. The
    /// `Busy` error then points out that the caller may have been waiting for a lock that it holds
    /// itself.
    ///
    /// `shown` is the holder that an inspection found. If there is none, the description comes from
    /// local state.
    pub(crate) fn of_this_process(hold: &Hold, shown: Option<Self>) -> Self {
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
            readers: 0,
            is_own: true,
        }
    }
}

/// The value at index `n` in descending order.
fn nth_largest<T: Ord + Copy>(all: impl Iterator<Item = T>, n: usize) -> Option<T> {
    let mut all: Vec<T> = all.collect();
    all.sort_unstable();
    all.into_iter().rev().nth(n)
}

/// The holder description that appears in the most replies. Nodes can disagree, because some may
/// still have the text from before the last renewal.
fn most_frequent_description<'a>(replies: &[&'a Inspection]) -> Option<&'a Description> {
    let all: Vec<&Description> = replies.iter().filter_map(|reply| reply.description.as_ref()).collect();
    all.iter().copied().max_by_key(|&one| all.iter().filter(|&&other| other == one).count())
}
