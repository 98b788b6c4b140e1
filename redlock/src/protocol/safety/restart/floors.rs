//! Chooses the floor for the fencing counters of a node whose quarantine ends.
//!
//! A quorum stores each valid token. So one of any N - quorum + 1 other nodes that have forgotten nothing stores
//! it. Such a node is a *witness* once it has reported its counter bound. The floor is the greatest counter bound of all nodes.

use super::{Agreed, NodeSets, ObservedNode, mismatch};
use crate::id::{MemoryStatus, NodeSetConfig, Stage};
use crate::protocol::Quorum;
use crate::protocol::safety::lease::MOST_HANDOFF;

/// The most by which a counter that follows a hint can exceed it: one token for each holder of a lease.
pub(crate) const MAX_TOKEN_SPAN: u64 = MOST_HANDOFF as u64 + 1;

/// A node's knowledge of earlier tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Witness,
    /// The node has not replied, and may be a witness.
    Silent,
    /// The node becomes a witness when its own floor is confirmed.
    Provisional,
    None,
}

impl Knowledge {
    fn of(node: &ObservedNode) -> Self {
        match (node.status, node.counter_bound) {
            (MemoryStatus::Unknown, _) => Self::Silent,
            (MemoryStatus::Unmarked(_), _) | (MemoryStatus::Unguarded, None) => Self::None,
            (MemoryStatus::Marked(marker), _) if marker.floor.is_none() => Self::None,
            (MemoryStatus::Marked(marker), _) if marker.provisional => Self::Provisional,
            (MemoryStatus::Marked(_), None) => Self::Silent,
            (MemoryStatus::Marked(_) | MemoryStatus::Unguarded, Some(_)) => Self::Witness,
        }
    }
}

/// The final floor of `node`, or `None` if it must wait. The first row that applies decides.
///
/// | condition | result | reason |
/// |---|---|---|
/// | There are enough witnesses | floor | One of them stores the last token |
/// | The node set is changing | wait | A node of the other set may store it |
/// | No node is silent | floor | Nobody knows more. The order of tokens depends on the clocks |
/// | The node has a provisional floor | wait | It grants already, so waiting costs nothing |
/// | Silent and provisional nodes could complete the witnesses | wait | |
/// | Otherwise | floor | Too many nodes have forgotten. The order of tokens depends on the clocks |
pub(crate) fn floor(node: usize, seen: &[ObservedNode], quorum: Quorum, agreed: Agreed) -> Option<u64> {
    // A floor must cover the node's own counters too.
    seen.get(node)?.counter_bound?;
    let count = |wanted| others(node, seen).filter(|other| Knowledge::of(other) == wanted).count();
    let (witnesses, silent) = (count(Knowledge::Witness), count(Knowledge::Silent));
    let change = agreed.marks.filter(|config| config.stage != Stage::Settled);
    let needed = quorum.blocking().max(change.map_or(0, |change| witnesses_in_change(&agreed.ours, &change)));
    let must_wait = match Knowledge::of(&seen[node]) {
        _ if witnesses >= needed => false,
        _ if change.is_some() => true,
        _ if silent == 0 => false,
        Knowledge::Provisional => true,
        _ => witnesses + silent + count(Knowledge::Provisional) >= needed,
    };
    seen.iter().filter_map(|seen| seen.counter_bound).max().filter(|_| !must_wait)
}

fn others(node: usize, seen: &[ObservedNode]) -> impl Iterator<Item = &ObservedNode> {
    seen.iter().enumerate().filter(move |&(other, _)| other != node).map(|(_, seen)| seen)
}

/// The floor for the fencing counters of `node` after [`floor`] has waited too long for unreachable nodes. It
/// is above every known counter and above the current time. `None` if the node must continue to wait.
///
/// At least one admitted node that serves this client must reply. Otherwise a client that missed a change of
/// the set could form a quorum of the old set again, out of nodes that have forgotten.
pub(crate) fn provisional_floor(node: usize, seen: &[ObservedNode], agreed: Agreed) -> Option<u64> {
    let serves_us = |seen: &ObservedNode| {
        seen.counter_bound.is_some()
            && seen
                .status
                .admitted()
                .is_some_and(|theirs| mismatch(&theirs, &agreed.ours, NodeSets::Compared).is_none())
    };
    if agreed.marks.is_none() || !others(node, seen).any(serves_us) {
        return None;
    }
    // At least the node's time plus the furthest that a hint can lead.
    let own = seen.get(node)?.counter_bound?.saturating_add(MAX_TOKEN_SPAN);
    seen.iter().filter_map(|seen| seen.counter_bound).chain([own]).max()
}

/// The witnesses that a client needs during a change, so that one of them stores every token of the other set.
///
/// A quorum of that set stores the token. Without the node that has forgotten, and without one that is only in that
/// set, `quorum - 1 - elsewhere` of our `nodes - 1` others store it. The witnesses must outnumber the rest.
pub(super) fn witnesses_in_change(ours: &NodeSetConfig, furthest: &NodeSetConfig) -> usize {
    let (nodes, quorum) = match furthest.stage {
        _ if furthest.epoch != ours.epoch => (furthest.nodes, furthest.quorum),
        Stage::Open { nodes, quorum } => (nodes, quorum),
        // The marker no longer says which kind of change it was, so take the case that needs more nodes.
        Stage::Closed | Stage::Settled => {
            (ours.nodes.saturating_add(1), ours.nodes.saturating_add(1) / 2 + 1)
        }
    };
    // One of the nodes that store the token may belong to the other set only.
    let elsewhere = u32::from(nodes > ours.nodes);
    let needed = ours.nodes.saturating_add(1 + elsewhere).saturating_sub(quorum);
    usize::try_from(needed).unwrap_or(usize::MAX)
}
