//! Markers that differ from the client's configuration.

use crate::protocol::safety::restart::*;
use crate::protocol::safety::tests::*;

#[test]
fn support_follows_its_table() {
    let equal = admitted(1, OURS);
    let shorter = admitted(2, SHORTER);
    for (states, support) in [
        (&[equal, equal, admitted(3, LONGER)][..], Support::Majority),
        (&[equal, equal, AWAY, AWAY], Support::Leading),
        (&[equal, admitted(2, FOREIGN), admitted(3, FOREIGN)], Support::Leading),
        (&[equal, shorter, AWAY], Support::Leading),
        (&[equal, shorter, shorter], Support::Opposed),
        (&[equal, admitted(2, LONGER), AWAY], Support::Opposed),
        (&[equal, admitted(2, LARGER), AWAY], Support::Opposed),
        (&[quarantined(1, SHORTER), EMPTY, EMPTY], Support::Opposed),
        (&[admitted(1, NEXT), EMPTY, AWAY], Support::Open),
    ] {
        assert_eq!(Support::of(&OURS, &observed(states), NodeSets::Compared), support, "{states:?}");
    }
}

#[test]
fn marker_that_may_serve_another_list_is_not_overruled() {
    let restarted = MemoryStatus::Unmarked(Some(NodeSetConfig { fleet: FOREIGN.fleet, ..SHORTER }));
    let of_other_size = admitted(1, NodeSetConfig { max_ttl: SHORTER.max_ttl, ..LARGER });
    let mismatch = ConfigMismatch::MaxTtl { theirs: SHORTER.max_ttl, ours: OURS.max_ttl };

    for status in [restarted, of_other_size, AWAY] {
        assert!(!Support::Majority.overrules(status, mismatch, &OURS), "{status:?}");
    }
}

#[test]
fn number_of_nodes_and_quorum_must_both_match() {
    for theirs in [NodeSetConfig { nodes: 2, ..OURS }, NodeSetConfig { quorum: 3, ..OURS }] {
        assert!(matches!(mismatch(&theirs, &OURS, NodeSets::Compared), Some(ConfigMismatch::Size { .. })));
    }
}

#[test]
fn half_of_the_nodes_found_no_fleet() {
    let wanted = NodeSetConfig { nodes: 4, quorum: 3, ..OURS };
    assert_eq!(agree(wanted, &observed(&[EMPTY, EMPTY, AWAY, AWAY]), NodeSets::Compared).marks, None);
}

#[test]
fn later_set_of_another_fleet_does_not_replace_ours() {
    let seen = observed(&[admitted(1, OURS), EMPTY, quarantined(3, NodeSetConfig { epoch: 1, ..FOREIGN })]);
    assert_eq!(agree(OURS, &seen, NodeSets::Compared).marks, Some(OURS));
}

#[test]
fn earlier_set_is_a_second_fleet_only_if_it_grants_in_another_fleet() {
    let earlier = ConfigMismatch::EarlierNodeSet { theirs: 0, ours: 1 };
    for (status, mismatch) in [
        (admitted(1, FOREIGN), ConfigMismatch::SecondFleet { fleet: FOREIGN.fleet, theirs: 0 }),
        (quarantined(1, FOREIGN), earlier),
        (admitted(1, OURS), earlier),
    ] {
        assert_eq!(
            action(status, Agreed { ours: NEXT, marks: Some(NEXT) }, NodeSets::Compared),
            Action::Foreign(mismatch)
        );
    }
}

#[test]
fn mismatch_is_transient_only_if_a_quarantine_ends_it() {
    assert!(ConfigMismatch::DividedFleet.is_transient());
    assert!(ConfigMismatch::ReturnedServer.is_transient());
    assert!(!ConfigMismatch::JoinedOtherFleet { fleet: 9 }.is_transient());
}

#[test]
fn client_works_beside_an_outdated_or_unlisted_node() {
    assert!(ConfigMismatch::EarlierNodeSet { theirs: 0, ours: 1 }.is_tolerable());
    assert!(ConfigMismatch::NotInRoster { ours: 0 }.is_tolerable());
}

#[test]
fn founders_agree_on_the_smallest_fleet_and_the_longest_max_ttl() {
    let seen = observed(&[quarantined(1, SHORTER), quarantined(2, FOREIGN), EMPTY]);
    assert_eq!(agree(FOREIGN, &seen, NodeSets::Compared).marks, Some(OURS));
}
