//! The results of a step in a change of the node set. `safety::membership::change` has the rules.

use std::time::Duration;

use crate::id::{LockName, Members};

/// The progress of a node set change, according to the markers of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// Nothing has been changed yet. Continue with [`open`](crate::NodeSetChange::open).
    NotBegun,
    /// Too few nodes serve clients of the new set. Call [`open`](crate::NodeSetChange::open) again.
    Opening,
    /// Clients of both sets work. Restart them with the new list one by one, then call
    /// [`finish`](crate::NodeSetChange::finish).
    Open,
    /// Clients of the old set are being shut out. Call [`finish`](crate::NodeSetChange::finish)
    /// again to continue.
    Closing,
    /// The new set is in force, and may be changed again.
    Done,
}

/// The reason why a change cannot go on. Users see it as a [`NodeSetError`](crate::NodeSetError).
/// Nodes are indices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// This node does not keep a marker, so it cannot refuse clients of another set.
    Unguarded(usize),
    /// The change was configured with a different `maxExpiration` from the one in the markers.
    /// Contains the markers' value.
    MaxTtl(Duration),
    /// None of the old nodes returned a marker.
    NoFleet,
    /// These two nodes are one server.
    SameServer(usize, usize),
    /// The node to be added serves this other fleet.
    InUse(u64),
    /// The nodes are in the set with this number, which is neither the old nor the new one.
    OtherSet(u64),
    /// Clients of the old set cannot be shut out before the new set is open.
    NotOpen,
    /// The plan cannot be abandoned, because clients may already use the new list.
    AlreadyOpen,
    /// These nodes would go on serving the old set, because they cannot be reached or closed.
    StillServing(Vec<usize>),
    /// This lock outlasts the wait, and too few nodes of the new set have it.
    LongKey { name: LockName, remaining: Duration },
    /// The step needs more nodes that are reachable and in the right state.
    TooFew { needed: usize, found: usize },
    /// Another change has already planned a different list under the new set's number. Contains
    /// that list.
    OtherPlan(Members),
    /// Another change has already opened a set with the same number. Contains its list, if that is
    /// known.
    OtherChange(Option<Members>),
    /// The nodes store a different list for the old set. Contains that list, if it is known.
    OtherList(Option<Members>),
    /// The previous change is not settled.
    Unfinished,
    /// The operator asked to add a node that is already in the list, or to remove one that is not.
    /// Repeating the last change does not cause this error.
    Mistyped,
}
