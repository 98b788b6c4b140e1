//! Operators work beside the clients and the faults. They make mistakes, and stop wherever they are when the
//! faults end.

mod addresses;
mod changes;
mod command;
mod deploys;
mod edits;
mod fleets;
mod restarts;

use std::sync::Arc;

use futures::future::{join, join4, pending};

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
    /// The list of a client gets addresses of a second fleet.
    MixList,
    /// All servers stop, and their addresses move to a second fleet.
    BlueGreen,
    /// `redlock init --yes` runs at any moment.
    InitCommand,
    /// `redlock wait` runs at any moment, mostly for one node only.
    WaitCommand,
    /// A server evicts keys after its restart.
    Eviction,
    /// Servers restart from their AOF, or a stale clone replaces them.
    Aof,
}

impl World {
    /// Never completes.
    pub(crate) async fn operate(self: &Arc<Self>) {
        let lists = join4(self.change_sets(), self.compete(), self.edit_lists(), self.move_addresses());
        let servers = join4(
            self.use_other_fleet(),
            self.deploy(),
            self.restart_with_eviction(),
            self.restart_with_aof(),
        );
        join(lists, servers).await;
        pending().await
    }
}
