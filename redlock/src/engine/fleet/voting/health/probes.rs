//! Records the probes and rosters of the nodes, and reports the changes of the node set that they show.

use std::sync::Arc;

use super::NodeHealth;
use crate::id::{Instant, MemoryStatus};
use crate::node::{FindingKind, Identity, Node, NodeError, Severity};
use crate::protocol::safety::membership::{self, RosterCopy};
use crate::protocol::safety::restart::ObservedNode;
use crate::protocol::safety::verdict::Probe;

/// The state of each node, as far as it is known without a request.
pub(crate) fn known_states(nodes: &[Arc<dyn Node>]) -> Vec<ObservedNode> {
    nodes.iter().map(|node| ObservedNode { status: node.standing(), counter_bound: None }).collect()
}

impl NodeHealth {
    /// Records and judges the replies to the first probe of every node.
    pub(crate) fn note_first_probes(
        &self,
        nodes: &[Arc<dyn Node>],
        replies: &[Result<Identity, NodeError>],
        now: Instant,
    ) {
        for (index, (node, reply)) in nodes.iter().zip(replies).enumerate() {
            if let Ok(identity) = reply {
                self.note_probe(index, &**node, identity, MemoryStatus::Unknown, now);
            }
        }
        let seen = known_states(nodes);
        self.state().verdicts.judge(&seen, now);
    }

    /// Records a probe that was sent under the status `before`. Returns whether it may change a verdict.
    pub(crate) fn note_probe(
        &self,
        index: usize,
        node: &dyn Node,
        identity: &Identity,
        before: MemoryStatus,
        sent: Instant,
    ) -> bool {
        let (after, roster) = (node.standing(), RosterCopy::of(identity.roster.as_deref()));
        let time = node.clock().map(|clock| clock.at(sent));
        let verdicts = &mut self.state().verdicts;
        let has_changed =
            before != after || verdicts.needs_probe(index, after) || *verdicts.roster(index) != roster;
        verdicts.record_probe(
            index,
            Probe { status: (before, after), roster, counter_bound: identity.ceiling, sent, time },
        );
        has_changed
    }

    pub(crate) fn note_roster(&self, node: usize, copy: RosterCopy) {
        self.state().verdicts.record_roster(node, copy);
    }

    /// The changes of the node set that need an operator, according to the rosters.
    pub(crate) fn roster_findings(&self, nodes: &[Arc<dyn Node>]) -> Vec<FindingKind> {
        let seen = known_states(nodes);
        let finding = |severity, what, advice: &str| FindingKind::Other {
            severity,
            what,
            advice: Some(advice.to_owned()),
        };
        let verdicts = &self.state().verdicts;
        let (fleet, list) = (verdicts.judgement(&seen).agreed.ours.fleet, &verdicts.list(&seen));
        let conflict = membership::overfull_set(fleet, list).map(|(number, servers)| {
                let what = format!(
                    "node set {number} has more servers than it has nodes ({}): two changes have opened it, and the \
                     clients of their lists do not exclude each other",
                    servers.join(", ")
                );
                finding(Severity::Error, what, "stop the clients of one list, and then finish the other change")
            });
        let plan = membership::pending_plan(fleet, list).map(|(number, list)| {
            let what = format!(
                "a change plans node set {number} ({}), and blocks all others",
                list.addresses().join(", ")
            );
            finding(
                Severity::Note,
                what,
                "if it was interrupted, repeat it, or delete its plan with --abandon",
            )
        });
        conflict.into_iter().chain(plan).collect()
    }
}
