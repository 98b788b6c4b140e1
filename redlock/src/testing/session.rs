//! Exposes the rounds of one owner token to a model checker. See [`lease`](super::lease) for the
//! full lifecycle.

use std::hash::Hasher;
use std::time::Duration;

use crate::id::{Incarnation, Instant};
use crate::protections::Protections;
use crate::protocol::safety::session::{
    Conclusion, KeyEffect, LockSession, NextRequest, RoundId, RoundRequest,
};
use crate::protocol::{Quorum, Vote};

/// The session of one owner token, as in the library. Time starts at 0 and advances in steps of any
/// length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    session: LockSession,
    /// All rounds that were started. The first one acquires, the others extend.
    rounds: Vec<RoundId>,
}

/// The times of a round.
#[derive(Debug, Clone, Copy)]
pub struct Asked {
    /// The last moment at which a node runs the request.
    pub deadline: u64,
    /// How long a node keeps the key.
    pub keeps_for: u64,
    /// The end of the lock's validity if a quorum grants.
    pub valid_until: u64,
}

/// A request that the client sends in addition to those at the start of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Raises the fencing counter to at least `to`.
    Raise {
        /// The node to ask.
        node: usize,
        /// The token.
        to: u64,
    },
    /// Releases the name for its owner.
    Release {
        /// The node to ask.
        node: usize,
    },
}

impl Request {
    pub(super) fn of(request: NextRequest) -> Self {
        match request {
            NextRequest::Raise { node, to, .. } => Self::Raise { node, to },
            NextRequest::Release { node, .. } => Self::Release { node },
        }
    }
}

fn at(step: u64) -> Instant {
    Instant::from_nanos(step)
}

impl Session {
    /// Starts to acquire. The caller must ask every node.
    pub fn acquire(quorum: Quorum, protections: Protections, request: Asked, is_fenced: bool) -> Self {
        let mut session = LockSession::new(quorum, protections);
        let round = session.acquire(&request.into(), is_fenced);
        Self { session, rounds: vec![round] }
    }

    /// Starts to extend. The caller must ask every node. `incarnations` contains the current
    /// incarnation of each node, as far as the client knows. Returns for each node whether the
    /// request may restore a missing key.
    pub fn extend(&mut self, request: Asked, incarnations: &[u64]) -> Vec<bool> {
        let known: Vec<_> =
            incarnations.iter().map(|&incarnation| Some(Incarnation::new(incarnation))).collect();
        let (round, restored) = self.session.extend(&request.into(), &known);
        self.rounds.push(round);
        (0..incarnations.len()).map(|node| restored.contains(node)).collect()
    }

    /// A request that may create a key has ended on this node. It was granted in this incarnation,
    /// or its reply was lost (`None`).
    pub fn left(&mut self, node: usize, granted_in: Option<u64>, deadline: u64) {
        let left = match granted_in {
            Some(incarnation) => KeyEffect::Key(Some(Incarnation::new(incarnation))),
            None => KeyEffect::Unknown { until: at(deadline) },
        };
        self.session.record_key_effect(node, left);
    }

    /// A node has granted in the round with this number, counted from 0. Its fencing counter has
    /// this value.
    pub fn granted(&mut self, round: usize, node: usize, counter: u64) {
        self.session.on_vote(self.rounds[round], node, Vote::Granted, Some(counter));
    }

    /// A node has raised its fencing counter to this value.
    pub fn raised(&mut self, node: usize, counter: u64) {
        self.session.on_raise(self.rounds[0], node, Some(counter));
    }

    /// The requests to send now.
    pub fn next_requests(&mut self, now: u64) -> Vec<Request> {
        self.session.next_requests(at(now)).into_iter().map(Request::of).collect()
    }

    /// Takes the result of the last round. If the lock is held, returns its fencing token, or 0 if
    /// it has none.
    pub fn conclude(&mut self, now: u64) -> Option<u64> {
        match self.session.conclude(self.last(), true, at(now))? {
            Conclusion::Held { token, .. } => Some(token.unwrap_or(0)),
            Conclusion::Lost(_) | Conclusion::Failed => None,
        }
    }

    fn last(&self) -> RoundId {
        self.rounds[self.rounds.len() - 1]
    }

    /// How many rounds were started.
    pub fn rounds(&self) -> usize {
        self.rounds.len()
    }

    /// Starts to release the lock everywhere.
    pub fn close(&mut self) {
        self.session.close();
    }

    /// The end of the validity. 0 before the lock is held.
    pub fn valid_until(&self) -> u64 {
        self.session.valid_until().as_nanos()
    }

    /// How many nodes have granted in the last round. 0 once its result was taken.
    pub fn grants(&self) -> usize {
        self.session.grants(self.last())
    }

    /// Hashes everything that matters about one node until the session is closed. `incarnation` is
    /// the node's current incarnation.
    pub fn hash_node<H: Hasher>(&self, node: usize, incarnation: u64, into: &mut H) {
        self.session.hash_node(node, Some(Incarnation::new(incarnation)), into);
    }
}

impl From<Asked> for RoundRequest {
    fn from(request: Asked) -> Self {
        let Asked { deadline, keeps_for, valid_until } = request;
        Self {
            deadline: at(deadline),
            keeps_for: Duration::from_nanos(keeps_for),
            valid_until: at(valid_until),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(at: u64) -> Asked {
        Asked { deadline: at + 2, keeps_for: 10, valid_until: at + 9 }
    }

    fn grant(session: &mut Session, round: usize, node: usize, counter: u64) {
        session.left(node, Some(1), 2);
        session.granted(round, node, counter);
    }

    #[test]
    fn session_acquires_raises_extends_and_releases() {
        let mut session =
            Session::acquire(Quorum::majority(3).unwrap(), Protections::default(), request(0), true);
        grant(&mut session, 0, 0, 7);
        assert_eq!((session.grants(), session.conclude(1)), (1, None));
        grant(&mut session, 0, 1, 3);
        assert_eq!(session.next_requests(1), [Request::Raise { node: 1, to: 7 }]);
        session.raised(1, 7);
        assert_eq!((session.conclude(1), session.valid_until()), (Some(7), 9));

        assert_eq!(session.extend(request(4), &[1, 1, 1]).len(), 3);
        (0..2).for_each(|node| grant(&mut session, 1, node, 7));
        assert!(session.conclude(5).is_some());
        assert_eq!((session.rounds(), session.valid_until()), (2, 13));

        session.close();
        assert_eq!(session.next_requests(6), [0, 1, 2].map(|node| Request::Release { node }));
    }
}
