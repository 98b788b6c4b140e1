//! Releases a session's keys, retrying until they are known to be gone from every node.
//!
//! A release is sent only to nodes that may have this owner's key. Each acquire round uses a new
//! owner token, so a node that refused it cannot have a key left over from an earlier attempt.

use super::LockSession;
use super::account::NodeAccount;
use crate::id::Instant;
use crate::protocol::safety::validation::{Evidence, Rejection, Servers, validate_reply};
use crate::protocol::{NodeMask, ReleaseOutcome, Vote, VoteTally};

/// The progress of a release. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReleaseState {
    /// The session may still acquire and extend.
    NotStarted,
    /// Releases are in flight, and each reply triggers the next step.
    InFlight,
    /// A timer repeats the releases that failed.
    Retrying,
    /// The owner's keys are known to be gone from every node.
    Settled,
}

/// A change of the [`ReleaseState`] that the engine must act on. Each occurs at most once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReleaseEvent {
    /// Some nodes may still have a key, and no more replies are expected. Call
    /// [`LockSession::retry_releases`] periodically from now on.
    Stalled,
    /// The owner's keys are known to be gone from every node, so the session can be dropped.
    Settled,
}

/// A node's reply to a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReleaseReply {
    /// The node has run the release.
    Done {
        /// Whether the owner held the lock on that node.
        was_held: bool,
        /// Whether requests that timed out can no longer take effect.
        settled: bool,
    },
    /// The node ran the release, but its reply does not count towards a quorum. It still tells us
    /// whether the key is gone.
    Uncounted { was_held: bool, settled: bool },
    /// An error or a timeout.
    Failed,
}

/// The count of the replies to releases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Releases {
    votes: VoteTally,
    servers: Servers,
}

impl LockSession {
    /// Begins to release everywhere. From now on no request can create a key.
    pub(crate) fn close(&mut self) {
        if !self.is_closing() {
            self.release = ReleaseState::InFlight;
        }
    }

    /// Like [`close`](Self::close), for a caller that waits for the outcome. A second call repeats
    /// failed releases.
    pub(crate) fn release(&mut self, now: Instant) {
        self.close();
        self.retry_releases();

        let releases = self.releases.get_or_insert_with(|| {
            Box::new(Releases { votes: VoteTally::new(self.quorum), servers: Servers::default() })
        });

        // A node whose earlier release has failed gets another vote.
        releases.votes.forget_unknown();

        // Nodes that do not need a release will never reply, so record their votes now.
        for (index, node) in self.nodes.iter().enumerate() {
            if !node.is_due(now) && !node.is_being_released() {
                releases.votes.record(index, Vote::NotGranted);
            }
        }
    }

    /// Decides whether the reply to a release counts for the outcome. Each server counts once.
    pub(crate) fn validate_release(&mut self, node: usize, reply: &Evidence) -> Result<(), Rejection> {
        // No caller waits for an outcome, so nothing is counted.
        let Some(releases) = &mut self.releases else { return Ok(()) };
        validate_reply(node, reply, &mut releases.servers, &self.protections).map(drop)
    }

    /// Records a reply in the node's account, and counts it for the outcome if a caller waits for
    /// that.
    pub(crate) fn on_release(&mut self, index: usize, reply: ReleaseReply) {
        let Some(node) = self.nodes.get_mut(index) else { return };
        let vote = match reply {
            ReleaseReply::Done { was_held, settled } => {
                node.record_release_reply(was_held, settled);

                // In a release, `Granted` means that the node had the lock until now.
                if was_held { Vote::Granted } else { Vote::NotGranted }
            }
            ReleaseReply::Uncounted { was_held, settled } => {
                node.record_release_reply(was_held, settled);
                Vote::Unknown
            }
            ReleaseReply::Failed => {
                node.release_failed();
                Vote::Unknown
            }
        };

        // Only tests switch this safeguard off.
        if !self.protections.release_unknown() {
            node.forget_unknown();
        }

        if let Some(releases) = &mut self.releases {
            releases.votes.record(index, vote);
        }
    }

    /// Schedules another release for each node that may still have a key.
    pub(crate) fn retry_releases(&mut self) {
        self.nodes.iter_mut().for_each(NodeAccount::end_pause);
    }

    /// Moves the release to its next state. Call it after [`next_requests`](Self::next_requests).
    pub(crate) fn advance_release(&mut self, now: Instant) -> Option<ReleaseEvent> {
        if matches!(self.release, ReleaseState::NotStarted | ReleaseState::Settled) {
            return None;
        }

        if self.is_settled(now) {
            self.release = ReleaseState::Settled;
            return Some(ReleaseEvent::Settled);
        }

        // Without an outstanding reply, only a timer can move the release on.
        if self.release == ReleaseState::InFlight && !self.nodes.iter().any(NodeAccount::awaits_reply) {
            self.release = ReleaseState::Retrying;
            return Some(ReleaseEvent::Stalled);
        }

        None
    }

    pub(crate) fn release_state(&self) -> ReleaseState {
        self.release
    }

    /// The outcome for the caller of [`release`](Self::release), so far.
    pub(crate) fn release_outcome(&self) -> ReleaseOutcome {
        self.releases.as_ref().map_or(ReleaseOutcome::Pending, |releases| releases.votes.release_outcome())
    }

    /// Whether the release proves that the lock was lost within its validity. `granting` has the
    /// nodes that were found to grant locks after the release began, and `now` is later than that.
    ///
    /// A missing key alone proves nothing. A node that has lost its data keeps others out by its
    /// quarantine, and after the validity a key may simply have expired.
    pub(crate) fn proves_loss(&self, granting: NodeMask, now: Instant) -> bool {
        if now >= self.valid_until {
            return false;
        }

        let lacking = (0..self.nodes.len()).filter(|&node| self.release_vote(node) == Some(Vote::NotGranted));
        self.quorum.blocked_by(lacking.filter(|&node| granting.contains(node)).count())
    }

    /// One node's reply to [`release`](Self::release).
    pub(crate) fn release_vote(&self, node: usize) -> Option<Vote> {
        self.releases.as_ref()?.votes.vote(node)
    }

    /// Whether the release has begun.
    pub(crate) fn is_closing(&self) -> bool {
        self.release != ReleaseState::NotStarted
    }

    /// The nodes that may still have a key of this owner.
    pub(crate) fn unsettled_nodes(&self, now: Instant) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&node| !self.nodes[node].is_settled(now)).collect()
    }

    /// Whether the release has begun, and the owner's keys are known to be gone from every node.
    pub(crate) fn is_settled(&self, now: Instant) -> bool {
        self.is_closing() && self.nodes.iter().all(|node| node.is_settled(now))
    }
}
