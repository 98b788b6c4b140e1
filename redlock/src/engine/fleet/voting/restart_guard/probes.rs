//! Records the probes and rosters of the nodes.

use std::sync::Arc;

use super::RestartGuardState;
use crate::id::{Instant, MemoryStatus};
use crate::node::{Identity, Node, NodeError};
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::restart::ObservedNode;
use crate::protocol::safety::verdict::Probe;

/// The state of each node, as far as it is known without a request.
pub(crate) fn known_states(nodes: &[Arc<dyn Node>]) -> Vec<ObservedNode> {
    nodes.iter().map(|node| ObservedNode { status: node.memory_status(), counter_bound: None }).collect()
}

impl RestartGuardState {
    /// Records and judges the replies to the first probe of every node.
    pub(crate) fn note_first_probes(
        &self,
        nodes: &[Arc<dyn Node>],
        replies: &[Result<Identity, NodeError>],
        now: Instant,
    ) {
        for (index, (node, reply)) in nodes.iter().zip(replies).enumerate() {
            if let Ok(identity) = reply {
                // Pass `Unknown` as the earlier status, so that the first probe confirms whatever
                // marker it found.
                self.note_probe(index, &**node, identity, MemoryStatus::Unknown, now);
            }
        }
        let seen = known_states(nodes);
        self.state().verdicts.judge(&seen, now);
    }

    /// Records the reply to a probe. `before` is the status that the node had when the probe was
    /// sent. Returns whether the reply showed anything new, in which case the nodes should be
    /// judged again.
    pub(crate) fn note_probe(
        &self,
        index: usize,
        node: &dyn Node,
        identity: &Identity,
        before: MemoryStatus,
        sent: Instant,
    ) -> bool {
        self.usage.observe_id(identity);

        let after = node.memory_status();
        let roster = RosterCopy::of(identity.roster.as_deref());
        let time = node.clock().map(|clock| clock.at(sent));

        let verdicts = &mut self.state().verdicts;
        let has_changed =
            before != after || verdicts.needs_probe(index, after) || *verdicts.roster(index) != roster;

        let probe = Probe { status: (before, after), roster, counter_bound: identity.ceiling, sent, time };
        verdicts.record_probe(index, probe);
        has_changed
    }

    pub(crate) fn note_roster(&self, node: usize, copy: RosterCopy) {
        self.state().verdicts.record_roster(node, copy);
    }
}
