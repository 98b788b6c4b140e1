//! Operators work beside the clients and the faults. They make mistakes, and stop wherever they are when the
//! faults end.

mod addresses;
mod changes;
mod command;
mod edits;

use std::sync::Arc;

use futures::future::{join4, pending};

pub(crate) use command::{Console, Step};

use super::world::World;

/// The actions of operators that a seed switches on or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chore {
    /// Nodes are added and removed. Commands are interrupted, and not every client is restarted.
    ChangeSet,
    /// A second operator has a different, stale or repeated plan.
    Rival,
    /// The node that is down is declared gone for good. It returns empty.
    Gone,
    /// The list of a client is edited by hand.
    EditList,
    /// An address moves to another server, and back.
    MoveAddress,
    /// An address leads to another member for a while.
    Alias,
}

impl World {
    /// Never completes.
    pub(crate) async fn operate(self: &Arc<Self>) {
        join4(self.change_sets(), self.compete(), self.edit_lists(), self.move_addresses()).await;
        pending().await
    }
}
