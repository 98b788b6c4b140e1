use super::*;
use crate::id::MemoryStatus;
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::membership::tests::lists::{ABC, ABZ, List, copy_in};
use crate::protocol::safety::tests::*;

const THIRD_FLEET: NodeSetConfig = NodeSetConfig { fleet: 8, ..OURS };
const MEMBER: Option<Stray> = Some(Stray::Member { fleet: FOREIGN.fleet });
const MIXED: Option<Stray> =
    Some(Stray::Mixed(ConfigMismatch::OtherFleet { theirs: FOREIGN.fleet, ours: OURS.fleet }));

fn strays(wanted: NodeSetConfig, list: &List) -> Vec<Option<Stray>> {
    find(wanted, Some(OURS.fleet), &list.entries(), &list.seen, &Protections::default())
}

#[test]
fn foreign_marker_is_harmless_only_at_a_members_address() {
    for (third, roster, stray) in [
        (admitted(3, FOREIGN), ABC, MEMBER),
        (admitted(3, FOREIGN), ABZ, MIXED),
        (quarantined(3, FOREIGN), ABC, None),
        (quarantined(3, FOREIGN), ABZ, MIXED),
        (quarantined(3, FOREIGN), "", None),
        (MemoryStatus::Unmarked(Some(FOREIGN)), ABZ, None),
    ] {
        let mut list = List::with_third(third, roster);
        list.copies[2] = copy_in(FOREIGN.fleet, "");
        assert_eq!(strays(OURS, &list)[2], stray, "{third:?} {roster}");
    }
}

#[test]
fn rival_list_counts_only_in_the_nodes_own_fleet() {
    for (fleet, stray) in [(FOREIGN.fleet, MIXED), (THIRD_FLEET.fleet, MEMBER)] {
        let mut list = List::with_third(admitted(3, FOREIGN), ABC);
        list.copies[2] = copy_in(fleet, "set 0 3 c y z");
        assert_eq!(strays(OURS, &list)[2], stray);
    }
}

#[test]
fn stray_members_are_named_only_beside_a_quorum() {
    let mut list = List::of(&[admitted(1, OURS), admitted(2, THIRD_FLEET), admitted(3, FOREIGN)], "");
    list.were_members = true;
    assert_eq!(strays(OURS, &list), [None; 3]);
}

#[test]
fn foreign_marker_of_a_later_set_is_never_a_stray_member() {
    let mut list = List::with_third(admitted(3, NodeSetConfig { epoch: 1, ..FOREIGN }), ABC);
    assert_eq!(
        strays(OURS, &list)[2],
        Some(Stray::Mixed(ConfigMismatch::LaterNodeSet { theirs: 1, ours: 0 }))
    );

    list.were_members = true;
    assert_eq!(strays(OURS, &list)[2], None);
}

#[test]
fn foreign_marker_of_an_earlier_set_is_no_stray() {
    let list = List::of(&[admitted(1, NEXT), admitted(2, NEXT), admitted(3, FOREIGN)], "set 1 3 a b c");
    assert_eq!(strays(NEXT, &list), [None; 3]);
}

#[test]
fn division_needs_several_fleets_with_our_settings() {
    for (third, expected) in
        [(FOREIGN, true), (OURS, false), (NodeSetConfig { fleet: FOREIGN.fleet, ..LONGER }, false)]
    {
        let list = List::with_third(admitted(3, third), ABC);
        assert_eq!(is_divided(OURS, &list.entries(), &list.seen), expected, "{third:?}");
    }
}

#[test]
fn node_with_other_settings_takes_no_part_in_a_division() {
    let longer = NodeSetConfig { fleet: THIRD_FLEET.fleet, ..LONGER };
    let list = List::of(&[admitted(1, OURS), admitted(2, FOREIGN), quarantined(3, longer)], ABC);
    assert_eq!(strays(OURS, &list), [None, Some(Stray::Divided), None]);
}

#[test]
fn only_fleet_or_quorum_or_home_decides() {
    let home = Some(OURS.fleet);
    let other = Some(FOREIGN.fleet);
    for (first, third, home, expected) in [
        (AWAY, AWAY, home, other),
        (admitted(1, LONGER), AWAY, home, other),
        (admitted(1, OURS), admitted(3, FOREIGN), home, other),
        (admitted(1, OURS), admitted(2, FOREIGN), home, home),
        (admitted(1, OURS), AWAY, None, None),
    ] {
        let known = observed(&[first, admitted(2, FOREIGN), third]);
        assert_eq!(deciding_fleet(OURS, home, &known, &Protections::default()), expected, "{known:?}");
    }
}

#[test]
fn unlisted_address_is_suspect_only_beside_a_listed_one() {
    let copy = copy_in(OURS.fleet, ABC);
    let roster = copy.roster().unwrap();

    assert!(is_suspect("z", &["a", "z"], roster));
    assert!(!is_suspect("a", &["a", "z"], roster));
    assert!(!is_suspect("z", &["y", "z"], roster));
}

#[test]
fn only_admitted_nodes_show_a_division() {
    for (states, expected) in [
        ([EMPTY; 3], false),
        ([EMPTY, admitted(2, OURS), quarantined(3, FOREIGN)], false),
        ([EMPTY, admitted(2, OURS), admitted(3, FOREIGN)], true),
    ] {
        let list = List::of(&states, ABC);
        assert_eq!(is_divided(OURS, &list.entries(), &list.seen), expected, "{states:?}");
    }
}

#[test]
fn division_needs_a_roster_with_our_list() {
    let mut list = List::with_third(admitted(3, FOREIGN), "");
    list.probed.fill(None);
    assert!(!is_divided(OURS, &list.entries(), &list.seen));
}

#[test]
fn quorum_of_valid_markers_prevails_in_a_division() {
    for (third, winner) in [(quarantined(3, FOREIGN), FOREIGN), (MemoryStatus::Unmarked(Some(FOREIGN)), OURS)]
    {
        let list = List::of(&[admitted(1, OURS), admitted(2, FOREIGN), third], ABC);
        let fleet =
            prevailing_in_division(OURS, &list.entries(), &list.seen, &list.seen, &Protections::default());
        assert_eq!(fleet, Some(winner.fleet));
    }
}

#[test]
fn node_without_a_roster_has_no_rival_list() {
    let mut list = List::with_third(admitted(3, FOREIGN), ABC);
    list.copies[2] = RosterCopy::NotKept;
    assert_eq!(strays(OURS, &list)[2], MEMBER);
}
