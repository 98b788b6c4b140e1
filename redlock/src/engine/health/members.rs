//! Records the roster and the servers of each node, and passes them to `protocol::safety::membership`.

use std::sync::Arc;

use super::NodeHealth;
use crate::node::{Identity, Node, NodeError};
use crate::protocol::safety::membership::{Entry, RosterCopy};
use crate::protocol::safety::restart::ObservedNode;

impl NodeHealth {
    /// Records the rosters in the replies to a probe of every node.
    pub(crate) fn note_probes(&self, replies: &[Result<Identity, NodeError>]) {
        for (node, identity) in replies.iter().enumerate() {
            identity
                .iter()
                .for_each(|identity| self.note_roster(node, RosterCopy::of(identity.roster.as_deref())));
        }
    }

    pub(crate) fn note_roster(&self, node: usize, copy: RosterCopy) {
        if let Some(record) = self.state().nodes.get_mut(node) {
            record.roster = copy;
        }
    }

    /// Calls `decide` with the list of nodes, and everything that is known of each.
    pub(in crate::engine) fn with_list<T>(
        &self,
        nodes: &[Arc<dyn Node>],
        seen: &[ObservedNode],
        decide: impl FnOnce(&[Entry<'_>]) -> T,
    ) -> T {
        let addresses: Vec<&str> = nodes.iter().map(|node| node.address()).collect();
        let state = self.state();
        let list = addresses.into_iter().zip(seen).zip(&state.nodes).map(|((address, &seen), record)| {
            Entry { address, seen, copy: &record.roster, history: &record.history }
        });
        decide(&list.collect::<Vec<_>>())
    }
}
