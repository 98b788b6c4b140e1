//! Errors of combining groups of nodes.

use crate::id::debug_as_message;

/// These groups of nodes cannot be used together.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupsError {
    /// No group was given.
    #[error("no group of nodes is given; give at least one")]
    NoGroups,
    /// A group has an empty name.
    #[error(
        "a group's name is empty; choose a permanent name, because the name decides which locks the group \
         gets"
    )]
    EmptyName,
    /// Two groups have the same name.
    #[error("the group {name:?} is given twice; every group needs a name of its own")]
    DuplicateName {
        /// The name.
        name: String,
    },
    /// Two groups are clones of the same [`Locks`](crate::Locks).
    #[error("the groups {first:?} and {second:?} are the same `Locks`; every group needs nodes of its own")]
    SameLocks {
        /// One group.
        first: String,
        /// The other group.
        second: String,
    },
    /// Fencing is on in some groups and off in others.
    #[error("fencing is on in the group {on:?} and off in {off:?}; it must be the same in all")]
    MixedFencing {
        /// A group with fencing.
        on: String,
        /// A group without fencing.
        off: String,
    },
    /// A group uses different [`Locks`](crate::Locks) before and after the change.
    #[error(
        "the group {name:?} has different `Locks` before and after the change; use clones of one, or a new \
         name for new nodes"
    )]
    DifferentLocks {
        /// The group.
        name: String,
    },
    /// One of the two sets of groups is itself a transition.
    #[error("these groups are already being changed; finish that change first")]
    AlreadyChanging,
}

debug_as_message!(GroupsError);
