//! The floor of the fencing counters on a node that has forgotten them.

use proptest::prelude::*;

use super::quorum;
use crate::id::{Incarnation, Marker, MemoryStatus, NodeSetConfig};
use crate::protocol::Quorum;
use crate::protocol::safety::restart::{Agreed, ObservedNode, floor};

const TOKEN: u64 = 1_000;

/// The history of a node since a quorum stored the token.
#[derive(Debug, Clone, Copy)]
enum Fate {
    /// The node remembers, and has reported how far its counters have come.
    Says,
    /// The node remembers, but has not replied.
    Silent,
    /// The node cannot be reached, and may or may not remember.
    Away { remembers: bool },
    /// The node has forgotten, and was admitted with a provisional floor.
    Provisional,
    /// The node has forgotten, and is in quarantine.
    Forgot,
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![
        4 => Just(Fate::Says),
        1 => Just(Fate::Silent),
        1 => any::<bool>().prop_map(|remembers| Fate::Away { remembers }),
        1 => Just(Fate::Provisional),
        2 => Just(Fate::Forgot),
    ]
}

fn seen(fate: Fate, counter_bound: u64) -> ObservedNode {
    let marked = |floor| {
        let config = NodeSetConfig::new(1, 0, 5, 3, std::time::Duration::from_secs(1));
        MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, floor))
    };
    let provisional = |status| match status {
        MemoryStatus::Marked(marker) => MemoryStatus::Marked(Marker { provisional: true, ..marker }),
        other => other,
    };
    let (status, counter_bound) = match fate {
        Fate::Provisional => (provisional(marked(Some(0))), Some(counter_bound)),
        Fate::Says => (marked(Some(0)), Some(counter_bound)),
        Fate::Silent => (marked(Some(0)), None),
        Fate::Away { .. } => (MemoryStatus::Unknown, None),
        Fate::Forgot => (marked(None), Some(counter_bound)),
    };
    ObservedNode { status, counter_bound }
}

fn remembers(fate: Fate) -> bool {
    matches!(fate, Fate::Says | Fate::Silent | Fate::Away { remembers: true })
}

/// A quorum, the fate of every node except the first (which forgot), and the counter bounds of
/// nodes that did not store the token.
fn case() -> impl Strategy<Value = (Quorum, Vec<Fate>, Vec<u64>, Vec<usize>)> {
    quorum().prop_flat_map(|quorum| {
        let nodes = quorum.nodes();
        (
            Just(quorum),
            prop::collection::vec(fate(), nodes),
            prop::collection::vec(0..TOKEN, nodes),
            Just((0..nodes).collect::<Vec<_>>()).prop_shuffle(),
        )
    })
}

proptest! {
    #![proptest_config(super::cases(4_000))]

    #[test]
    fn floor_exceeds_every_token_stored_by_a_quorum(
        (quorum, mut fates, lows, order) in case(),
    ) {
        fates[0] = Fate::Forgot;
        let stored = &order[..quorum.size()];
        let counter_bound = |node: usize| if stored.contains(&node) && remembers(fates[node]) { TOKEN } else { lows[node] };
        let nodes: Vec<ObservedNode> = (0..quorum.nodes()).map(|node| seen(fates[node], counter_bound(node))).collect();
        let needed = quorum.blocking();
        let remember = (1..quorum.nodes()).filter(|&node| remembers(fates[node])).count();
        let ours = NodeSetConfig::new(1, 0, 5, 3, std::time::Duration::from_secs(1));

        let floor = floor(0, &nodes, quorum, Agreed { ours, marks: Some(ours) });
        if remember >= needed {
            prop_assert!(floor.is_none_or(|floor| floor >= TOKEN), "{floor:?}");
        }

        let says = (1..quorum.nodes()).filter(|&node| matches!(fates[node], Fate::Says)).count();
        let may = (1..quorum.nodes()).filter(|&node| !matches!(fates[node], Fate::Forgot)).count();
        let are_all_heard =
            (1..quorum.nodes()).all(|node| !matches!(fates[node], Fate::Silent | Fate::Away { .. }));
        // It waits only while another node may still know more.
        prop_assert_eq!(floor.is_some(), says >= needed || may < needed || are_all_heard);
    }
}
