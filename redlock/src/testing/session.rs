//! The follow-up requests that a [`lease`](super::lease) hands to a model checker.

use crate::protocol::safety::session::NextRequest;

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
