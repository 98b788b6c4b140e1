//! Operators work beside the clients and the faults. They make mistakes, and stop wherever they are
//! when the faults end. They stay within the conditions of `docs/guarantees.md`:
//!
//! | rule of the simulation | reason |
//! |---|---|
//! | Beside operators, at most half of any list loses its data. No loss may leave a quorum of a replaced list unclosed | Such nodes could serve the old list again |
//! | A list is edited only after all its nodes are admitted, and then none forgets or moves | An empty member and a stranger can found a second fleet |
//! | A server returns to its address with its data only if every process has seen both servers. It is flushed before another process starts | A new client cannot know of the move |
//! | In a seed that changes the node set, no address leads to another member, and returning servers are flushed | A command cannot close a server that no address leads to |
//! | The library's `init()` and `abandon` run while no other command does. `init()` also needs a settled set without quarantines | Their callers state that |
//! | A lock may get a second holder if `redlock init` could not see it, and admits a node that has forgotten it | No node shows that lock |
//! | A list with a quorum in the other fleet may hold locks there until a member replies | The client cannot know of the members before |
//! | Fleets are switched when every process has finished its start, and has seen the old one. No process starts for `max_ttl` afterwards | A new client cannot know of the old fleet |
//! | Eviction is switched off at least `max_ttl` after the last evicted key | That change of a setting starts no quarantine |
//! | A clone idles for at least `max_ttl` | A younger signature cannot be told from a restart |
//! | Each wrong clock moves in one direction, and no address moves in that seed | A step that is undone cannot be seen, and one clock at two addresses is no minority |

mod addresses;
mod changes;
mod command;
mod deploys;
mod edits;
mod fleets;
mod repairs;
mod restarts;

use std::sync::Arc;

use futures::future::{join, join4, pending};

pub(crate) use command::{Console, Step};
pub(crate) use repairs::Advice;

use super::world::World;

/// The actions of operators that a seed switches on or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Procedure {
    /// Nodes are added and removed. Commands are interrupted, and not every client is restarted.
    ChangeSet,
    /// A second operator has a different, stale or repeated plan.
    Rival,
    /// The node that is down is declared permanently gone. It returns empty.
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
