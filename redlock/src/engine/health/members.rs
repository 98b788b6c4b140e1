//! Records the roster and the servers of each node, and passes them to `protocol::safety::membership`.

use std::sync::Arc;

use super::NodeHealth;
use crate::node::{FindingKind, Identity, Node, NodeError, Severity};
use crate::protocol::safety::membership::{self, Entry, RosterCopy};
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

    /// The changes of the node set that need an operator, according to the rosters.
    pub(crate) fn roster_findings(&self, nodes: &[Arc<dyn Node>]) -> Vec<FindingKind> {
        let seen: Vec<_> =
            nodes.iter().map(|node| ObservedNode { status: node.standing(), ceiling: None }).collect();
        let finding = |severity, what, advice: &str| FindingKind::Other {
            severity,
            what,
            advice: Some(advice.to_owned()),
        };
        self.with_list(nodes, &seen, |list| {
            let fleet = membership::judge(self.guard.wanted, list, &self.guard.on).agreed.ours.fleet;
            let conflict = membership::overfull_set(fleet, list).map(|(number, servers)| {
                let what = format!(
                    "node set {number} has more servers than it has nodes ({}): two changes have opened it, and the \
                     clients of their lists do not exclude each other",
                    servers.join(", ")
                );
                finding(Severity::Error, what, "stop the clients of one list, and then finish the other change")
            });
            let plan = membership::pending_plan(fleet, list).map(|(number, list)| {
                let what = format!("a change plans node set {number} ({}), and blocks all others", list.addresses().join(", "));
                finding(Severity::Note, what, "if it was interrupted, repeat it, or delete its plan with --abandon")
            });
            conflict.into_iter().chain(plan).collect()
        })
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
