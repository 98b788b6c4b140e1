//! Tests of the decisions about markers.

use std::time::Duration;

use super::*;
use crate::id::{Incarnation, Marker};

fn charter_of(fleet: u64) -> NodeSetConfig {
    NodeSetConfig::new(fleet, 0, 5, 3, Duration::from_secs(30))
}

fn marked(fleet: u64, floor: Option<u64>) -> MemoryStatus {
    MemoryStatus::Marked(Marker::new(Incarnation::new(1), charter_of(fleet), 0, floor))
}

fn seen(standing: MemoryStatus, ceiling: Option<u64>) -> ObservedNode {
    ObservedNode { standing, ceiling }
}

fn agree(wanted: NodeSetConfig, standings: &[MemoryStatus]) -> Agreed {
    let seen: Vec<_> = standings.iter().map(|&standing| seen(standing, None)).collect();
    super::agree(wanted, &seen, true)
}

fn step(standing: MemoryStatus, ours: NodeSetConfig) -> Step {
    super::step(standing, Agreed { ours, marks: Some(ours) }, true)
}

#[test]
fn the_fleet_that_is_there_is_joined_and_the_least_of_those_that_begin() {
    let of = |standings: &[MemoryStatus]| {
        let Agreed { ours, marks } = agree(charter_of(50), standings);
        assert_eq!(marks, Some(ours));
        ours.fleet
    };
    assert_eq!(of(&[MemoryStatus::Unmarked(None); 3]), 50);
    assert_eq!(of(&[marked(70, None), marked(60, None)]), 60);
    assert_eq!(of(&[marked(70, Some(1)), marked(60, None), marked(60, None)]), 70);
    assert_eq!(of(&[MemoryStatus::Unmarked(Some(charter_of(9))), MemoryStatus::Unknown]), 9);
    assert_eq!(of(&[marked(70, Some(1)), marked(80, Some(1)), marked(80, Some(1))]), 80);
}

#[test]
fn a_node_of_other_clients_is_refused_and_one_in_quarantine_may_join_its_fleet() {
    let ours = charter_of(5);
    assert_eq!(step(MemoryStatus::Unmarked(None), ours), Step::Quarantine(ours));
    assert_eq!(step(marked(5, Some(1)), ours), Step::Rest);
    assert_eq!(step(marked(5, None), ours), Step::Wait);
    assert_eq!(step(marked(6, None), ours), Step::Join(ours));
    assert!(matches!(step(marked(6, Some(1)), ours), Step::Foreign(ConfigMismatch::Fleet { .. })));
    let shorter = NodeSetConfig { max_ttl: Duration::from_secs(10), ..ours };
    for standing in [marked(5, None), marked(5, Some(1)), MemoryStatus::Unmarked(Some(ours))] {
        assert!(
            matches!(step(standing, shorter), Step::Foreign(ConfigMismatch::MaxTtl { .. })),
            "{standing:?}"
        );
    }
    let smaller = NodeSetConfig { nodes: 3, quorum: 2, ..ours };
    assert!(matches!(step(marked(5, Some(1)), smaller), Step::Foreign(ConfigMismatch::Size { .. })));
}

/// Set 4 has five nodes. Set 5 has four of them.
const OPEN: Stage = Stage::Open { nodes: 5, quorum: 3 };

fn set(number: u64, nodes: u32) -> NodeSetConfig {
    NodeSetConfig::new(1, number, nodes, nodes / 2 + 1, Duration::from_secs(30))
}

fn is_at(charter: NodeSetConfig) -> MemoryStatus {
    MemoryStatus::Marked(Marker::new(Incarnation::new(1), charter, 0, Some(0)))
}

#[test]
fn a_client_works_with_its_own_set_and_with_the_next_one_while_that_is_open_to_it() {
    let (old, new) = (set(4, 5), set(5, 4));
    for (theirs, ours, fits) in [
        (old, old, true),
        (old.at(Stage::Closed), old, true),
        (new.at(OPEN), old, true),
        (new.at(OPEN), new, true),
        (new.at(Stage::Closed), new, true),
        (new, new, true),
        (new.at(Stage::Closed), old, false),
        (new, old, false),
        (old, new, false),
        (set(6, 5).at(Stage::Open { nodes: 4, quorum: 3 }), old, false),
        // This client's list lacks nodes.
        (new.at(OPEN), set(4, 3), false),
    ] {
        assert_eq!(mismatch_except_fleet(&theirs, &ours, true).is_none(), fits, "{theirs:?} for {ours:?}");
    }
}

#[test]
fn new_markers_are_at_the_furthest_stage_and_none_is_made_by_a_client_of_another_set() {
    let (old, new) = (set(4, 5), set(5, 4));
    let marks = |wanted, theirs: &[NodeSetConfig]| {
        let standings: Vec<_> = theirs.iter().map(|&theirs| is_at(theirs)).collect();
        agree(wanted, &standings).marks
    };
    assert_eq!(marks(old, &[old, old, new.at(OPEN)]), Some(new.at(OPEN)));
    assert_eq!(marks(old, &[old, old, new.at(Stage::Closed)]), None, "it is being shut out");
    assert_eq!(marks(new, &[old, old, old]), None, "the change has not begun");
    assert_eq!(marks(new, &[old, old, new.at(OPEN)]), Some(new.at(OPEN)));
    assert_eq!(marks(new, &[old, new.at(Stage::Closed), new]), Some(new.at(Stage::Closed)));
    let agreed = agree(old, &[is_at(new), is_at(new), MemoryStatus::Unmarked(None)]);
    assert_eq!(super::step(MemoryStatus::Unmarked(None), agreed, true), Step::Wait);
}

fn settled(nodes: u32) -> Agreed {
    Agreed { ours: set(4, nodes), marks: Some(set(4, nodes)) }
}

#[test]
fn while_the_set_changes_so_many_others_are_asked_that_every_quorum_of_both_sets_is_met() {
    for (before, after) in (2..9_u32).flat_map(|nodes| [(nodes, nodes + 1), (nodes + 1, nodes)]) {
        let open = Stage::Open { nodes: before, quorum: before / 2 + 1 };
        for (ours, other) in [(set(5, after), before), (set(4, before), after)] {
            let needed = needed_beside(&ours, &set(5, after).at(open)) as u32;
            // Not counted: the node itself, which has forgotten its tokens, and the node that is only in
            // the other set.
            let elsewhere = u32::from(other > ours.nodes);
            let store_it = (other / 2 + 1) - 1 - elsewhere;
            let others = ours.nodes - 1;
            assert!(needed + store_it > others, "{ours:?} beside {other} nodes");
            assert!(needed + store_it == others + 1, "no more than it takes");
        }
    }
}

#[test]
fn a_floor_needs_so_many_others_that_one_of_them_stores_every_token() {
    let quorum = Quorum::majority(5).unwrap();
    let lost = seen(marked(1, None), Some(5));
    let good = |ceiling| seen(marked(1, Some(0)), ceiling);
    let floor = |others: [ObservedNode; 4]| {
        let [a, b, c, d] = others;
        super::floor(0, &[lost, a, b, c, d], quorum, settled(5), true)
    };
    let unknown = seen(MemoryStatus::Unknown, None);
    assert_eq!(floor([good(Some(7)), good(Some(9)), good(Some(8)), unknown]), Some(9));
    assert_eq!(floor([good(Some(7)), good(Some(9)), unknown, unknown]), None);
    assert_eq!(floor([good(Some(7)), good(Some(9)), good(None), lost]), None);
    assert_eq!(floor([good(Some(7)), good(Some(9)), lost, lost]), Some(9), "no three are left that know");
    assert_eq!(floor([lost, lost, lost, lost]), Some(5));
    let single = Quorum::majority(1).unwrap();
    assert_eq!(super::floor(0, &[lost], single, settled(1), true), Some(5));
    assert_eq!(super::floor(0, &[seen(marked(1, None), None)], single, settled(1), true), None);
}

fn provisional(standing: MemoryStatus) -> MemoryStatus {
    match standing {
        MemoryStatus::Marked(marker) => MemoryStatus::Marked(Marker { provisional: true, ..marker }),
        other => other,
    }
}

#[test]
fn a_provisional_floor_is_made_certain_when_enough_others_say_or_all_have_said() {
    let quorum = Quorum::majority(3).unwrap();
    let floor = |nodes: [ObservedNode; 3]| super::floor(0, &nodes, quorum, settled(3), true);
    let late = |ceiling| seen(provisional(marked(1, Some(0))), Some(ceiling));
    let good = |ceiling| seen(marked(1, Some(0)), Some(ceiling));
    let away = seen(MemoryStatus::Unknown, None);
    assert_eq!(floor([late(5), good(7), away]), None);
    assert_eq!(floor([late(5), good(7), good(9)]), Some(9));
    assert_eq!(floor([late(5), late(7), away]), None, "the one that is away may know more");
    assert_eq!(floor([late(5), late(7), good(9)]), Some(9), "nobody knows more");
    let lost = seen(marked(1, None), Some(5));
    assert_eq!(floor([lost, late(7), away]), None, "a provisional floor is no witness");
}

#[test]
fn provisional_floor_needs_one_serving_node() {
    let ours = set(4, 3);
    let agreed = Agreed { ours, marks: Some(ours) };
    let lost = seen(MemoryStatus::Marked(Marker::new(Incarnation::new(1), ours, 0, None)), Some(1_000));
    let away = seen(MemoryStatus::Unknown, None);
    let floor = |other: ObservedNode, agreed| provisional_floor(0, &[lost, other, away], agreed);
    assert_eq!(floor(seen(is_at(ours), Some(500)), agreed), Some(1_000 + LONGEST_SPAN));
    assert_eq!(floor(seen(is_at(ours), Some(5_000)), agreed), Some(5_000));
    let none = [
        seen(is_at(ours), None),
        away,
        lost,
        seen(is_at(set(5, 3)), Some(5_000)),
        seen(is_at(set(5, 4).at(Stage::Closed)), Some(5_000)),
    ];
    for other in none {
        assert_eq!(floor(other, agreed), None, "{other:?}");
    }
    assert_eq!(
        floor(seen(is_at(ours), Some(500)), Agreed { ours, marks: None }),
        None,
        "the set is replaced"
    );
    for changing in [ours.at(Stage::Closed), set(5, 4).at(Stage::Open { nodes: 3, quorum: 2 })] {
        let agreed = Agreed { ours, marks: Some(changing) };
        assert_eq!(floor(seen(is_at(changing), Some(5_000)), agreed), Some(5_000));
    }
}

#[test]
fn a_client_that_reaches_only_an_empty_minority_creates_no_marker() {
    let (empty, away) = (MemoryStatus::Unmarked(None), MemoryStatus::Unknown);
    assert_eq!(agree(set(0, 3), &[empty, away, away]).marks, None);
    assert_eq!(agree(set(0, 3), &[empty, empty, away]).marks, Some(set(0, 3)));
}

#[test]
fn the_longest_value_wins_while_no_node_is_admitted() {
    let short = set(0, 3);
    let long = NodeSetConfig { max_ttl: Duration::from_secs(600), ..short };
    let quarantined = |charter| MemoryStatus::Marked(Marker::new(Incarnation::new(1), charter, 0, None));
    let nodes = [short, short, long].map(quarantined);
    assert_eq!(stored_max_ttl(&nodes), Some(long.max_ttl));
    assert_eq!(agree(short, &nodes).marks, None);
    let steps = steps(&nodes.map(|node| seen(node, None)), agree(long, &nodes), true);
    assert_eq!(steps, [Step::Quarantine(long), Step::Quarantine(long), Step::Wait]);
}

#[test]
fn an_admitted_node_of_another_fleet_is_never_taken_over() {
    let ours = set(0, 3);
    let stranger = NodeSetConfig { fleet: 2, max_ttl: Duration::from_secs(5), ..ours };
    let nodes = [stranger, ours, ours].map(is_at);
    let steps = steps(&nodes.map(|node| seen(node, None)), agree(ours, &nodes), true);
    assert!(matches!(steps[..], [Step::Foreign(_), Step::Rest, Step::Rest]), "{steps:?}");
}
