//! Copies the roster to the members.

use std::convert::Infallible;
use std::time::Duration;

use super::NodeMonitor;
use crate::compact::join_all;
use crate::engine::fleet::roster::{self, RosterError};
use crate::id::{MemoryStatus, Roster};
use crate::node::{MarkRequest, NodeError, NodeErrorKind};
use crate::protocol::safety::membership::Judgement;
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Writes the roster before each marker, and to every member that lacks some of it. Drops the requests for
    /// nodes that did not reply: a marker without a roster would exempt an edited list.
    pub(super) async fn spread(
        &self,
        known: &Roster,
        judgement: &Judgement,
        requests: &mut Vec<(usize, MarkRequest)>,
        timeout: Duration,
    ) {
        let needs_roster = |&node: &usize| {
            let is_member = matches!(judgement.seen[node].status, MemoryStatus::Marked(_));
            let is_marked_now = requests.iter().any(|&(marked, _)| marked == node);
            // Only a node that has just replied has a counter bound.
            let has_replied = judgement.seen[node].counter_bound.is_some();
            judgement.exclusions[node].is_none()
                && (is_marked_now
                    || (is_member && has_replied && self.health.state().verdicts.roster(node).lacks(known)))
        };
        let nodes: Vec<usize> = (0..judgement.seen.len()).filter(needs_roster).collect();
        for (node, error) in self.write_rosters(nodes, timeout, |stored| known.added_to(stored)).await {
            events::marker_not_changed(&error);
            // A node that refuses writes must report that for its marker.
            if error.kind.is_transient() && error.kind != NodeErrorKind::ReadOnly {
                requests.retain(|&(marked, _)| marked != node);
            }
        }
    }

    /// Changes the rosters of these nodes. Returns the failures.
    pub(super) async fn write_rosters(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        timeout: Duration,
        change: impl Fn(Option<&Roster>) -> Roster + Sync,
    ) -> Vec<(usize, NodeError)> {
        let change = &|stored: Option<&Roster>| Ok::<_, Infallible>(change(stored));
        let write = |node: usize| {
            let copy = self.health.state().verdicts.roster(node).clone();
            async move {
                let RosterError::Node(error) =
                    roster::update(self.driver, node, copy, timeout, change).await.err()?;
                Some((node, error))
            }
        };
        join_all(nodes.into_iter().map(write)).await.into_iter().flatten().collect()
    }
}
