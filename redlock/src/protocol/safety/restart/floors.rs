//! Chooses the floor for the fencing counters of a node whose quarantine ends.
//!
//! Every valid token is stored on a quorum. So among any N - quorum + 1 other nodes that have kept
//! their data, at least one stores it. With five nodes, for example, that takes three of the other
//! four. Such a node is a *witness* once it has reported its counter bound. The floor is the
//! greatest counter bound of all nodes.
//!
//! A counter bound is never below its node's time. So the bound of a node that is not admitted is
//! left out if its clock is far ahead.

#[cfg(test)]
mod tests;

use super::{Agreed, NodeSets, ObservedNode, mismatch};
use crate::id::{MemoryStatus, NodeSetConfig, Stage};
use crate::protocol::safety::lease::MAX_HANDOFFS;
use crate::protocol::{NodeMask, Quorum};

/// The most fencing tokens that one acquisition reserves: one for the first holder, and one for
/// each handoff.
pub(crate) const MAX_TOKEN_SPAN: u64 = MAX_HANDOFFS as u64 + 1;

/// A node's knowledge of earlier tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    /// The node has reported a counter bound that covers every token that it has ever stored.
    Witness,
    /// The node has not replied, and may be a witness.
    Silent,
    /// The node becomes a witness when its own floor is confirmed.
    Provisional,
    /// The node has lost its counters, or reports none.
    None,
}

impl Knowledge {
    fn of(node: &ObservedNode) -> Self {
        let has_reported = node.counter_bound.is_some();

        match node.status {
            MemoryStatus::Unknown => Self::Silent,
            MemoryStatus::Unmarked(_) => Self::None,

            MemoryStatus::Unguarded if has_reported => Self::Witness,
            MemoryStatus::Unguarded => Self::None,

            MemoryStatus::Marked(marker) if marker.floor.is_none() => Self::None,
            MemoryStatus::Marked(marker) if marker.provisional => Self::Provisional,
            MemoryStatus::Marked(_) if has_reported => Self::Witness,
            MemoryStatus::Marked(_) => Self::Silent,
        }
    }
}

/// The final floor of `node`, or `None` if it must wait. The first row that applies decides.
///
/// | condition | result | reason |
/// |---|---|---|
/// | There are enough witnesses | floor | One of them stores the last token |
/// | The node set is changing | wait | A node of the other set may store it |
/// | No node is silent | floor | There is nobody else to ask. The order of tokens depends on the clocks |
/// | The node has a provisional floor | wait | It grants already, so waiting costs nothing |
/// | Silent and provisional nodes could still provide enough witnesses | wait | One of them may store the last token |
/// | Otherwise | floor | Too many nodes have forgotten. The order of tokens depends on the clocks |
pub(crate) fn floor(node: usize, seen: &[ObservedNode], quorum: Quorum, agreed: Agreed) -> Option<u64> {
    // Wait until the node has reported its own counters, because the floor must cover them too.
    seen.get(node)?.counter_bound?;

    if must_wait(node, seen, quorum, agreed) {
        // Wait, because a node that has not replied may store a greater token.
        return None;
    }

    seen.iter().filter_map(|node| node.counter_bound).max()
}

/// Keeps the counter bounds of the nodes in `far_ahead` from raising a floor. These nodes still
/// count as having replied.
pub(super) fn without_times(seen: &[ObservedNode], far_ahead: NodeMask) -> Vec<ObservedNode> {
    let mut seen = seen.to_vec();
    for (index, node) in seen.iter_mut().enumerate() {
        if far_ahead.contains(index) {
            node.counter_bound = node.counter_bound.and(Some(0));
        }
    }
    seen
}

/// Whether a final floor must wait for more witnesses, by the table of [`floor`].
fn must_wait(node: usize, seen: &[ObservedNode], quorum: Quorum, agreed: Agreed) -> bool {
    let witnesses = count_others(node, seen, Knowledge::Witness);
    let needed = quorum.blocking();

    // While the node set is changing, both the old and the new set may have issued tokens. Require
    // enough witnesses to overlap every quorum of either set.
    if let Some(change) = agreed.marks
        && change.stage != Stage::Settled
    {
        return witnesses < needed.max(witnesses_in_change(&agreed.ours, &change));
    }
    if witnesses >= needed {
        return false;
    }

    // If all nodes have replied, there is nobody left to wait for.
    let silent = count_others(node, seen, Knowledge::Silent);
    if silent == 0 {
        return false;
    }

    // A node with a provisional floor grants already, so waiting costs nothing.
    if Knowledge::of(&seen[node]) == Knowledge::Provisional {
        return true;
    }

    // Waiting helps only if enough nodes can still become witnesses.
    let provisional = count_others(node, seen, Knowledge::Provisional);
    witnesses + silent + provisional >= needed
}

fn count_others(node: usize, seen: &[ObservedNode], knowledge: Knowledge) -> usize {
    others(node, seen).filter(|other| Knowledge::of(other) == knowledge).count()
}

fn others(node: usize, seen: &[ObservedNode]) -> impl Iterator<Item = &ObservedNode> {
    seen.iter().enumerate().filter(move |&(other, _)| other != node).map(|(_, seen)| seen)
}

/// A fallback floor for `node`, used when [`floor`] has waited too long for unreachable nodes. It
/// covers every known counter and is above the current time. Returns `None` if the node must
/// continue to wait.
///
/// At least one admitted node that serves this client must reply. Otherwise a client that missed a
/// change of the set could form a quorum of the old set again, out of nodes that have lost their
/// data.
pub(crate) fn provisional_floor(node: usize, seen: &[ObservedNode], agreed: Agreed) -> Option<u64> {
    let may_write_markers = agreed.marks.is_some();
    let is_our_set_in_force = others(node, seen).any(|other| replies_and_serves(other, &agreed.ours));
    if !may_write_markers || !is_our_set_in_force {
        return None;
    }

    // Clients propose the nodes' median time as the next token, and the node's counter bound
    // already covers the highest proposal that it would accept. An acquisition can reserve further
    // tokens for handoffs, so add those.
    let by_own_time = seen.get(node)?.counter_bound?.saturating_add(MAX_TOKEN_SPAN);
    let by_counters = seen.iter().filter_map(|node| node.counter_bound).max()?;
    Some(by_own_time.max(by_counters))
}

/// Whether the node has just replied, and is admitted with a marker that serves this client.
fn replies_and_serves(node: &ObservedNode, ours: &NodeSetConfig) -> bool {
    let Some(theirs) = node.status.admitted() else { return false };

    node.counter_bound.is_some() && mismatch(&theirs, ours, NodeSets::Compared).is_none()
}

/// How many witnesses are needed while the node set is changing. Each token issued by the *other
/// set* (whichever of the old and new sets this client does not use) must be stored on at least one
/// witness.
///
/// A quorum of the other set stores the token. That quorum may include the node that lost its data,
/// and one node that is not in our set (`elsewhere`). This leaves at least `quorum - 1 - elsewhere`
/// copies on our `nodes - 1` other nodes. We need one more witness than there are nodes without a
/// copy.
pub(super) fn witnesses_in_change(ours: &NodeSetConfig, furthest: &NodeSetConfig) -> usize {
    let (nodes, quorum) = size_of_other_set(ours, furthest);

    // One of the nodes that store the token may belong to the other set only.
    let elsewhere = u32::from(nodes > ours.nodes);
    let needed = ours.nodes.saturating_add(1 + elsewhere).saturating_sub(quorum);
    usize::try_from(needed).unwrap_or(usize::MAX)
}

/// The node count and quorum of the other set in a change: the new set for an old client, and vice
/// versa.
fn size_of_other_set(ours: &NodeSetConfig, furthest: &NodeSetConfig) -> (u32, u32) {
    let is_client_of_old_set = furthest.epoch != ours.epoch;
    if is_client_of_old_set {
        return (furthest.nodes, furthest.quorum);
    }

    // An open marker states the size of the old set.
    if let Stage::Open { nodes, quorum } = furthest.stage {
        return (nodes, quorum);
    }

    // The marker no longer shows whether a node was added or removed, so assume the case that needs
    // more witnesses.
    let nodes = ours.nodes.saturating_add(1);
    (nodes, nodes / 2 + 1)
}
