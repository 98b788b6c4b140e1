//! The conditions of each stage, for a change from set 0 to set 1.

use super::{OPEN, plan, view};
use crate::protocol::safety::membership::change::*;
use crate::protocol::safety::tests::*;

const OPENED: NodeSetConfig = NodeSetConfig { stage: OPEN, ..NEXT };
const CLOSED: NodeSetConfig = NodeSetConfig { stage: Stage::Closed, ..NEXT };

fn remove_third() -> Plan {
    plan(3, (2, Role::Leaves))
}

fn add_fourth() -> Plan {
    plan(4, (3, Role::Joins))
}

/// Distinct admitted servers.
fn serving(configs: &[NodeSetConfig]) -> Vec<MemoryStatus> {
    configs.iter().zip(1..).map(|(&config, server)| admitted(server, config)).collect()
}

fn with_fourth(fourth: MemoryStatus) -> [MemoryStatus; 4] {
    [admitted(1, OURS), admitted(2, OURS), admitted(3, OURS), fourth]
}

#[test]
fn leaving_node_is_no_part_of_a_new_quorum() {
    let plan = plan(4, (3, Role::Leaves));

    let with_leaver = view(&plan, &[admitted(1, OURS), AWAY, AWAY, admitted(4, OURS)]);
    assert_eq!(with_leaver.progress(), Err(Refusal::TooFew { needed: 3, found: 2 }));

    let staying = view(&plan, &[admitted(1, OURS), admitted(2, OURS), AWAY, AWAY]);
    assert_eq!(staying.progress(), Ok(Progress::NotBegun));
}

#[test]
fn change_cannot_skip_a_set() {
    let mut plan = remove_third();
    plan.new.wanted.epoch = 2;
    assert_eq!(view(&plan, &serving(&[OURS; 3])).progress(), Err(Refusal::TooFew { needed: 2, found: 0 }));
}

#[test]
fn change_needs_a_fleet() {
    assert_eq!(view(&remove_third(), &[EMPTY; 3]).progress(), Err(Refusal::NoFleet));
}

#[test]
fn one_node_of_the_fleet_shows_that_a_phase_has_begun() {
    let foreign = NodeSetConfig { fleet: FOREIGN.fleet, ..CLOSED };
    for (first, progress) in
        [(OPENED, Progress::Opening), (CLOSED, Progress::Closing), (foreign, Progress::NotBegun)]
    {
        assert_eq!(view(&remove_third(), &serving(&[first, OURS, OURS])).progress(), Ok(progress));
    }
}

#[test]
fn node_in_quarantine_completes_no_change() {
    let states = [admitted(1, NEXT), quarantined(2, NEXT), admitted(3, NEXT)];
    assert_eq!(view(&remove_third(), &states).progress(), Ok(Progress::Closing));
}

#[test]
fn member_cannot_be_added_under_another_address() {
    assert_eq!(view(&add_fourth(), &with_fourth(EMPTY)).validate_servers(), Ok(()));
    assert_eq!(
        view(&add_fourth(), &with_fourth(admitted(2, OURS))).validate_servers(),
        Err(Refusal::SameServer(1, 3))
    );
}

#[test]
fn added_node_must_reply_and_serve_no_other_fleet() {
    for (fourth, result) in [
        (EMPTY, Ok(())),
        (admitted(4, LONGER), Ok(())),
        (quarantined(4, FOREIGN), Ok(())),
        (admitted(4, FOREIGN), Err(Refusal::InUse(FOREIGN.fleet))),
        (AWAY, Err(Refusal::TooFew { needed: 1, found: 0 })),
    ] {
        assert_eq!(view(&add_fourth(), &with_fourth(fourth)).validate_joining(), result, "{fourth:?}");
    }
}

#[test]
fn marker_only_moves_forward() {
    let plan = remove_third();
    for (node, stored, stage, advances) in [
        (0, OURS, OPEN, true),
        (0, OPENED, OPEN, false),
        (0, OPENED, Stage::Closed, true),
        (0, CLOSED, OPEN, false),
        (0, CLOSED, Stage::Settled, true),
        (0, NodeSetConfig { epoch: 2, ..OPENED }, Stage::Settled, false),
        // The removed node never serves the new set.
        (2, OURS, OPEN, false),
        (2, OURS, Stage::Closed, true),
    ] {
        let view = view(&plan, &serving(&[stored; 3]));
        let request = view.next_mark(&view.nodes[node], stage, 5, || Incarnation::new(9));

        let expected = (NodeSetConfig { nodes: 2, stage, ..NEXT }, Mark::Raise { floor: 5 });
        assert_eq!(
            request.map(|request| (request.node_set, request.mark)),
            advances.then_some(expected),
            "{stored:?} to {stage:?}"
        );
    }
}

#[test]
fn node_that_may_lack_locks_enters_the_new_set_by_a_quarantine() {
    let new = NodeSetConfig { epoch: 2, ..OURS };
    let foreign = NodeSetConfig { epoch: 1, ..FOREIGN };
    let plan = remove_third();

    for (role, status, expected) in [
        (Role::Stays, admitted(1, NEXT), false),
        (Role::Stays, admitted(1, OURS), true),
        (Role::Stays, EMPTY, true),
        (Role::Stays, AWAY, false),
        (Role::Stays, quarantined(1, foreign), true),
        (Role::Stays, admitted(1, foreign), false),
        (Role::Joins, admitted(1, foreign), true),
        (Role::Joins, quarantined(1, new), false),
        (Role::Leaves, EMPTY, false),
    ] {
        let node = SeenNode { role, ..view(&plan, &[status]).nodes.remove(0) };
        assert_eq!(needs_quarantine(&node, &new), expected, "{role:?} {status:?}");
    }
}

#[test]
fn quarantine_in_the_new_set_counts_from_the_first_view_of_its_incarnation() {
    let plan = add_fourth();
    let mut quarantines = Quarantines::default();

    for (server, millis, begun) in [(4, 10, 10), (4, 20, 10), (5, 30, 30)] {
        let states = [admitted(1, OPENED), quarantined(2, OURS), AWAY, quarantined(server, OPENED)];
        let found = quarantines.observe(&view(&plan, &states), at(millis));
        assert_eq!(found, [(3, states[3].marker().unwrap(), at(begun) + plan.new.quarantine)]);
    }
}

#[test]
fn closed_nodes_must_meet_every_old_quorum() {
    let closure = view(&remove_third(), &serving(&[CLOSED, OPENED, OURS])).closure(at(0));
    assert_eq!(closure.unwrap_err(), Refusal::TooFew { needed: 2, found: 1 });
}

#[test]
fn wait_is_repeated_if_a_node_was_open_at_its_start() {
    let plan = remove_third();
    let closure = view(&plan, &serving(&[OPENED, CLOSED, CLOSED])).closure(at(0)).unwrap();
    assert_eq!(view(&plan, &serving(&[CLOSED; 3])).floor_after(&closure), Ok(None));
}

#[test]
fn node_that_is_open_at_two_attempts_ends_the_change() {
    let plan = remove_third();
    let closure = |configs| view(&plan, &serving(configs)).closure(at(0)).unwrap();
    let earlier = closure(&[OPENED, CLOSED, CLOSED]);

    assert_eq!(earlier.validate_after(&earlier), Err(Refusal::StillServing(vec![0])));
    assert_eq!(closure(&[CLOSED, OPENED, CLOSED]).validate_after(&earlier), Ok(()));
}

#[test]
fn floor_of_the_new_set_needs_all_replies_or_a_quorum_of_witnesses() {
    let plan = add_fourth();
    let closure = view(&plan, &serving(&[CLOSED; 4])).closure(at(0)).unwrap();
    let too_few = Err(Refusal::TooFew { needed: 3, found: 2 });

    for (third, bound, fourth, floor) in [
        (admitted(3, CLOSED), Some(500), AWAY, Ok(Some(500))),
        (admitted(3, CLOSED), None, AWAY, too_few.clone()),
        (provisional(3, CLOSED), Some(500), AWAY, too_few.clone()),
        (quarantined(3, CLOSED), Some(500), AWAY, too_few.clone()),
        (EMPTY, Some(500), AWAY, too_few),
        (EMPTY, Some(500), EMPTY, Ok(Some(500))),
    ] {
        let mut view = view(&plan, &[admitted(1, CLOSED), admitted(2, CLOSED), third, fourth]);
        view.nodes[2].counter_bound = bound;
        assert_eq!(view.floor_after(&closure), floor, "{third:?} {bound:?} {fourth:?}");
    }
}

#[test]
fn only_admitted_nodes_with_a_bound_count_for_the_added_node() {
    let plan = add_fourth();
    for (second, bound) in [(quarantined(2, OURS), Some(500)), (admitted(2, OURS), None)] {
        let mut view = view(&plan, &[admitted(1, OURS), second, AWAY, EMPTY]);
        view.nodes[1].counter_bound = bound;
        assert_eq!(view.floor_of_joining(), None, "{second:?}");
    }
}

#[test]
fn removed_node_is_no_witness_in_the_new_set() {
    let plan = plan(4, (0, Role::Leaves));
    for (fourth, floor) in [(admitted(4, NEXT), Some(103)), (AWAY, None)] {
        let view = view(&plan, &[admitted(1, NEXT), admitted(2, NEXT), quarantined(3, NEXT), fourth]);
        assert_eq!(view.floor_in_new_set(2), floor);
    }
}

#[test]
fn change_needs_markers_with_its_own_max_ttl() {
    let plan = remove_third();
    for (status, refusal) in
        [(UNGUARDED, Refusal::Unguarded(1)), (admitted(2, LONGER), Refusal::MaxTtl(LONGER.max_ttl))]
    {
        let mut nodes = view(&plan, &serving(&[OURS; 3])).nodes;
        nodes[1].status = status;
        assert_eq!(View::new(&plan, nodes).unwrap_err(), refusal);
    }
}

#[test]
fn half_of_the_new_set_begins_no_change() {
    let progress = view(&remove_third(), &[admitted(1, OURS), AWAY, AWAY]).progress();
    assert_eq!(progress, Err(Refusal::TooFew { needed: 2, found: 1 }));
}

#[test]
fn half_of_the_old_set_shuts_its_clients_out() {
    assert!(view(&plan(2, (1, Role::Leaves)), &[admitted(1, CLOSED), AWAY]).closure(at(0)).is_ok());
}

#[test]
fn half_of_the_old_set_gives_the_added_node_no_floor() {
    assert_eq!(view(&plan(3, (2, Role::Joins)), &[admitted(1, OURS), AWAY, EMPTY]).floor_of_joining(), None);
}

#[test]
fn nodes_without_a_fleet_get_no_floor() {
    assert_eq!(view(&remove_third(), &[EMPTY; 3]).floor_in_new_set(0), None);
}
