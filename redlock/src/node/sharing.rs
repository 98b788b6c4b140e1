//! Shared locks on a node: the mode of a request, and the entries of readers.

use std::time::Duration;

use super::{Description, OwnerId};

/// How an owner holds a name: see [`Abilities::can_share`](super::Abilities::can_share).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum LockMode {
    /// A writer holds the name exclusively.
    #[default]
    Exclusive,
    /// A reader holds the name together with other readers.
    Shared,
}

/// One reader of a shared name, or its tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReaderEntry {
    /// The reader, for comparison only.
    pub owner: OwnerId,
    /// The time until the entry expires.
    pub remaining: Duration,
    /// The reader's description of itself.
    pub description: Option<Description>,
}

impl ReaderEntry {
    /// A node refuses a new reader while a name has this many entries.
    pub const MAX_PER_NAME: usize = 128;

    /// Creates an entry from its fields.
    pub fn new(owner: OwnerId, remaining: Duration, description: Option<Description>) -> Self {
        Self { owner, remaining, description }
    }
}
