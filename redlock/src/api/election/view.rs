//! Determines the leader, according to the nodes.

use std::fmt;

use super::candidate::Candidate;
use super::record::{Record, describe_candidate};
use crate::id::debug_as_message;
use crate::node::{Inspection, OwnerId};
use crate::{FencingToken, Holder, LockView};

/// A leader that has announced itself on a majority of nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The candidate that leads.
    pub candidate: Candidate,
    /// The number of its term: see [`Term::epoch`](crate::Term::epoch).
    pub epoch: FencingToken,
    /// The value that it has [proclaimed](crate::Term::proclaim). Empty if there is none.
    pub value: String,
    /// The leader's host, process and start time, unless
    /// [`LocksBuilder::describe_holder`](crate::LocksBuilder::describe_holder) is off.
    pub holder: Holder,
}

impl fmt::Display for Leader {
    /// For example `web-3 pid 812, epoch 1700000000123456: http://web-3:8080`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = Holder { text: String::new(), ..self.holder.clone() };
        if who.host.is_empty() {
            self.candidate.fmt(f)?
        } else {
            who.fmt(f)?
        }
        write!(f, ", epoch {}", self.epoch.get())?;
        if self.value.is_empty() { Ok(()) } else { write!(f, ": {}", self.value.escape_debug()) }
    }
}

/// The leader is unknown, because no majority of nodes confirms either a leader or a vacancy.
#[derive(Clone, thiserror::Error)]
#[error("the leader is unknown: no majority of nodes confirms one{}", Failures(view))]
#[non_exhaustive]
pub struct Disconnected {
    /// The reply of each node.
    pub view: LockView,
}

debug_as_message!(Disconnected);

/// Formats the reasons why the leader is unknown.
struct Failures<'a>(&'a LockView);

impl fmt::Display for Failures<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.writers().any(|owner| owner.is_tombstone()) {
            return f.write_str("; the leader was revoked, and may not have stopped yet");
        }
        if let LeaderStatus::Winner(_) = LeaderStatus::of(self.0) {
            return f.write_str("; a candidate has won, and has not announced its epoch yet");
        }
        for error in self.0.doubts() {
            write!(f, "; {error}")?;
        }
        Ok(())
    }
}

impl LockView {
    /// The leader, if this is the lock of an election and its [holder](LockView::holder) has
    /// announced itself.
    pub fn leader(&self) -> Option<Leader> {
        match LeaderStatus::of(self) {
            LeaderStatus::Leader { leader, .. } => Some(*leader),
            _ => None,
        }
    }
}

/// The result of inspecting the nodes.
#[derive(Debug)]
pub(super) enum LeaderStatus {
    /// One owner holds the lock on a majority, and has announced itself as leader. `revision`
    /// counts the values that it has proclaimed.
    Leader { owner: OwnerId, revision: u64, leader: Box<Leader> },
    /// A candidate holds the lock on a majority and may be leading, but has not announced its epoch
    /// yet.
    Winner(OwnerId),
    /// One owner holds the lock on a majority, but does not describe itself as a candidate.
    NoCandidate(OwnerId),
    /// No owner can have a majority.
    Nobody,
    /// There may be a leader, but too few nodes can tell, or the leader is being revoked.
    Unclear,
}

impl LeaderStatus {
    pub(super) fn of(view: &LockView) -> Self {
        let Some(owner) = owner_with_quorum(view) else {
            return if view.is_held_by_nobody() { Self::Nobody } else { Self::Unclear };
        };

        // A revoked leader may not have noticed the revocation yet, and may still be acting.
        if owner.is_tombstone() {
            return Self::Unclear;
        }

        match Self::led_by(owner, replies_naming(view, owner)) {
            // These keys may come from grants that do not count, so they do not prove that there is
            // no leader.
            Self::NoCandidate(_) if view.may_hide_holder() => Self::Unclear,
            status => status,
        }
    }

    /// Determines the status from the newest description that this owner has stored. A node on
    /// which the lock was restored may have an older one.
    fn led_by<'a>(owner: OwnerId, nodes: impl Iterator<Item = &'a Inspection>) -> Self {
        let holders: Vec<_> = nodes.filter_map(|node| node.description.as_ref()).map(Holder::from).collect();
        let is_candidate = holders.iter().any(|holder| describe_candidate(&holder.text).is_some());

        let records = holders.into_iter().filter_map(|holder| Some((Record::parse(&holder.text)?, holder)));
        let Some((record, holder)) = records.max_by_key(|(record, _)| (record.epoch, record.revision)) else {
            return if is_candidate { Self::Winner(owner) } else { Self::NoCandidate(owner) };
        };

        let Record { candidate, epoch, value, revision, .. } = record;
        Self::Leader { owner, revision, leader: Box::new(Leader { candidate, epoch, value, holder }) }
    }
}

fn owner_with_quorum(view: &LockView) -> Option<OwnerId> {
    let mut owners = view.replies().filter_map(|reply| reply.owner);
    owners.find(|&owner| replies_naming(view, owner).count() >= view.quorum.size())
}

fn replies_naming(view: &LockView, owner: OwnerId) -> impl Iterator<Item = &Inspection> {
    view.replies().filter(move |reply| reply.owner == Some(owner))
}
