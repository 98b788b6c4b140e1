//! The ways in which reading or writing a period can fail.

use super::Period;
use crate::engine::fleet::report::{NodeReport, NodeVote, Nodes, in_one_line};
use crate::id::{InvalidName, LockName, debug_as_message};
use crate::node::NodeError;
use crate::protocol::LostReason;

/// Too few nodes have read or stored a record.
#[derive(Debug)]
pub(crate) struct NoQuorum {
    pub(crate) name: LockName,
    pub(crate) attempts: u32,
    pub(crate) nodes: Vec<NodeReport>,
}

/// The reason why a period was not started or reset.
#[derive(Debug)]
pub(crate) enum PeriodFailure {
    /// This earlier period is still running.
    NotDue(Box<Period>),
    /// Too few nodes have read or stored the record.
    NoQuorum(NoQuorum),
    /// These nodes do not list their records, so the others could lose one in turn.
    CannotList(Vec<NodeError>),
    /// The lock that protects the record was lost.
    Lost(LockName, LostReason),
    /// A shutdown has released that lock.
    ShutDown,
}

impl From<NoQuorum> for PeriodFailure {
    fn from(error: NoQuorum) -> Self {
        Self::NoQuorum(error)
    }
}

/// A query for periods has failed, or the change of a period was not confirmed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum PeriodError {
    /// The name cannot be used.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// Too few nodes replied.
    #[error("too few nodes have replied about the period records ({})", in_one_line(nodes))]
    Unavailable {
        /// The nodes that failed, with the reasons.
        nodes: Vec<NodeError>,
    },
    /// The records were not [copied](crate::Locks::copy_periods), because too few nodes can list
    /// them. [`once_per`](crate::Lock::once_per) is refused for the same reason.
    #[error("the period records cannot be listed ({})", in_one_line(nodes))]
    #[non_exhaustive]
    CannotList {
        /// The nodes that have refused, with the reasons.
        nodes: Vec<NodeError>,
    },
    /// Too few nodes confirmed [`give_back_period`](crate::Held::give_back_period) or
    /// [`mark_succeeded`](crate::Held::mark_succeeded). The job may or may not be due.
    #[error(
        "it is unknown whether {name} is due: no quorum has confirmed the change of its period ({})",
        Nodes(nodes)
    )]
    Unconfirmed {
        /// The lock.
        name: LockName,
        /// The reply of each node. "Granted" means "confirmed" here.
        nodes: Vec<NodeReport>,
    },
}

debug_as_message!(PeriodError);

impl From<NoQuorum> for PeriodError {
    fn from(error: NoQuorum) -> Self {
        let failed = error.nodes.into_iter().filter_map(|node| match node.vote {
            NodeVote::Failed(error) => Some(error),
            _ => None,
        });
        Self::Unavailable { nodes: failed.collect() }
    }
}
