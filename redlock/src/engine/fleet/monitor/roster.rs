//! Copies the roster, which lists the addresses of a fleet's members, to those members.

use std::time::Duration;

use super::NodeMonitor;
use crate::compact::join_all;
use crate::engine::fleet::roster::{self, RosterError};
use crate::id::{MemoryStatus, Roster};
use crate::node::{MarkRequest, NodeError, NodeErrorKind};
use crate::protocol::safety::membership::Judgement;
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Writes the roster to each node whose marker is about to change, and to each member with an
    /// incomplete copy. `requests` holds the planned marker updates. If a node does not reply, its
    /// update is removed from them.
    ///
    /// The roster must be written first: a client that found a marker without a roster would not
    /// check its list of nodes.
    pub(super) async fn spread(
        &self,
        known: &Roster,
        judgement: &Judgement,
        requests: &mut Vec<(usize, MarkRequest)>,
        timeout: Duration,
    ) {
        let nodes: Vec<usize> = (0..judgement.seen.len())
            .filter(|&node| self.needs_roster(node, known, judgement, requests))
            .collect();

        for (node, error) in self.write_rosters(nodes, timeout, |stored| known.added_to(stored)).await {
            events::marker_not_changed(&error);

            // Skip the marker update after a transient failure, unless the node refuses writes.
            // Such a node still gets the update, so that the refusal is reported for the marker
            // too.
            if error.kind.is_transient() && error.kind != NodeErrorKind::ReadOnly {
                requests.retain(|&(marked, _)| marked != node);
            }
        }
    }

    /// Whether a node gets the roster now: its marker is about to change, or it is a reachable
    /// member with an incomplete copy.
    fn needs_roster(
        &self,
        node: usize,
        known: &Roster,
        judgement: &Judgement,
        requests: &[(usize, MarkRequest)],
    ) -> bool {
        if judgement.exclusions[node].is_some() {
            return false;
        }
        if requests.iter().any(|&(marked, _)| marked == node) {
            return true;
        }

        let is_member = matches!(judgement.seen[node].status, MemoryStatus::Marked(_));
        // Only a node that has just replied has a counter bound.
        let has_replied = judgement.seen[node].counter_bound.is_some();
        is_member && has_replied && self.restart_guard.state().verdicts.roster(node).lacks(known)
    }

    /// Changes the rosters of these nodes. Returns the failures.
    pub(super) async fn write_rosters(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        timeout: Duration,
        change: impl Fn(Option<&Roster>) -> Roster + Sync,
    ) -> Vec<(usize, NodeError)> {
        let change = &|stored: Option<&Roster>| Ok::<_, !>(change(stored));
        let writes = nodes.into_iter().map(|node| {
            let copy = self.restart_guard.state().verdicts.roster(node).clone();
            async move {
                match roster::update(self.driver, node, copy, timeout, change).await {
                    Ok(()) => None,
                    Err(RosterError::Node(error)) => Some((node, error)),
                }
            }
        });

        join_all(writes).await.into_iter().flatten().collect()
    }
}
