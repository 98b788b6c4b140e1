use std::sync::LazyLock;

use super::*;
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::membership::change::Plan;
use crate::protocol::safety::membership::change::tests::{plan, view};
use crate::protocol::safety::membership::tests::lists::{ABC, ABZ, copy_in};
use crate::protocol::safety::tests::*;

const OPENED: NodeSetConfig = NodeSetConfig { nodes: 2, stage: Stage::Open { nodes: 3, quorum: 2 }, ..NEXT };
const PLANNED: &str = "set 0 3 a b c\nplan 1 2 a b";
const BOTH_SETS: &str = "set 0 3 a b c\nset 1 2 a b";

/// The removal of `c` from the list `b`, `a`, `c`. The first node is admitted, and all store these
/// lines.
fn removal(second: MemoryStatus, third: MemoryStatus, lines: &str) -> View<'static> {
    static PLAN: LazyLock<Plan> = LazyLock::new(|| plan(3, (2, Role::Leaves)));

    let mut view = view(&PLAN, &[admitted(1, OURS), second, third]);
    for (node, address) in view.nodes.iter_mut().zip(["b", "a", "c"]) {
        node.address = address;
        node.copy = copy_in(OURS.fleet, lines);
    }
    view
}

fn healthy(lines: &str) -> View<'static> {
    removal(admitted(2, OURS), admitted(3, OURS), lines)
}

fn propose<'a>(view: &'a View<'a>) -> Proposal<'a> {
    Proposal::new(view).unwrap()
}

fn roster(lines: &str) -> Roster {
    copy_in(OURS.fleet, lines).roster().unwrap().clone()
}

fn addresses(nodes: Vec<&SeenNode<'_>>) -> String {
    nodes.iter().map(|node| node.address).collect()
}

#[test]
fn old_list_must_fit_the_markers_and_the_roster() {
    let opened_from_one = OPENED.at(Stage::Open { nodes: 1, quorum: 1 });

    for (case, second, lines, fits) in [
        ("listed node is away", AWAY, ABC, true),
        ("behind proxies", AWAY, "set 0 3 x y z", true),
        ("size in the roster", AWAY, "set 0 4 a b c d", false),
        ("size in a marker", admitted(2, LARGER), "", false),
        ("size in an open marker", admitted(2, opened_from_one), "", false),
        (
            "marker of the previous change",
            admitted(2, OURS.at(Stage::Open { nodes: 4, quorum: 3 })),
            "",
            true,
        ),
        ("alias", admitted(2, OURS), ABZ, true),
        ("alias after the opening", admitted(2, OPENED), ABZ, false),
    ] {
        let result = propose(&removal(second, admitted(3, OURS), lines)).validate();
        if fits {
            assert_eq!(result, Ok(()), "{case}");
        } else {
            assert!(matches!(result, Err(Refusal::OtherList(_))), "{case}: {result:?}");
        }
    }
}

#[test]
fn old_list_must_have_no_removed_server() {
    let mut view = healthy("");
    view.nodes[1].copy = copy_in(OURS.fleet, "outside 0");
    assert_eq!(propose(&view).validate(), Err(Refusal::OtherList(None)));
}

#[test]
fn plan_of_another_fleet_or_number_is_no_obstacle() {
    for copy in [copy_in(FOREIGN.fleet, "plan 1 2 a c"), copy_in(OURS.fleet, "plan 0 2 a c")] {
        let mut view = healthy(ABC);
        view.nodes[1].copy = copy;
        assert_eq!(propose(&view).validate(), Ok(()));
    }
}

#[test]
fn admitted_members_keep_the_plan_in_the_order_of_their_addresses() {
    for (third, plan_nodes) in
        [(admitted(3, OURS), "abc"), (quarantined(3, OURS), "ab"), (admitted(3, FOREIGN), "ab")]
    {
        assert_eq!(
            addresses(propose(&removal(admitted(2, OURS), third, ABC)).plan_nodes().unwrap()),
            plan_nodes
        );
    }
}

#[test]
fn node_that_has_missed_a_change_keeps_no_plan() {
    let mut plan = plan(3, (2, Role::Leaves));
    plan.new.wanted.epoch = 2;

    let view = view(&plan, &[admitted(1, NEXT), admitted(2, NEXT), admitted(3, OURS)]);
    assert_eq!(propose(&view).plan_nodes().unwrap().len(), 2);
}

#[test]
fn one_open_marker_or_roster_ends_the_planning() {
    for view in [removal(admitted(2, OPENED), admitted(3, OURS), ABC), healthy(BOTH_SETS)] {
        assert!(propose(&view).plan_nodes().is_none());
        assert_eq!(propose(&view).to_abandon().unwrap_err(), Refusal::AlreadyOpen);
    }
}

#[test]
fn one_keeper_is_enough_only_if_all_others_are_gone() {
    for (second, is_given_up, leaver, is_enough) in [
        (AWAY, true, AWAY, true),
        (AWAY, false, AWAY, false),
        (EMPTY, true, AWAY, false),
        (AWAY, true, EMPTY, false),
    ] {
        let mut view = removal(second, leaver, ABC);
        view.nodes[1].is_given_up = is_given_up;
        assert_eq!(propose(&view).validate_plan_nodes(1).is_ok(), is_enough, "{view:?}");
    }
}

#[test]
fn plan_yields_to_whatever_was_stored_meanwhile() {
    let other = Members::of(["a", "c"]);
    for (stored, result) in [
        ("", Ok(roster(PLANNED))),
        ("set 1 2 a b", Ok(roster(BOTH_SETS))),
        ("plan 1 2 a c", Err(Refusal::OtherPlan(other.clone()))),
        ("set 1 2 a c", Err(Refusal::OtherChange(Some(other)))),
    ] {
        assert_eq!(propose(&healthy("")).with_plan(Some(&roster(stored))), result, "{stored}");
    }
}

#[test]
fn changed_node_records_the_set_that_it_is_outside_of() {
    let view = healthy("");
    for (role, outside) in [(Role::Stays, ""), (Role::Joins, "outside 0"), (Role::Leaves, "outside 1")] {
        assert_eq!(propose(&view).opened(role, None), Ok(roster(&format!("{BOTH_SETS}\n{outside}"))));
    }
    assert_eq!(propose(&view).before_opening(None), roster("set 0 3 a b c\noutside 0"));
}

#[test]
fn old_node_in_another_fleet_gets_no_list() {
    let view = healthy(ABC);
    for (role, status, takes_list) in [
        (Role::Stays, admitted(1, OURS), true),
        (Role::Stays, EMPTY, true),
        (Role::Stays, quarantined(1, FOREIGN), true),
        (Role::Stays, admitted(1, FOREIGN), false),
        (Role::Joins, admitted(1, FOREIGN), true),
        (Role::Joins, AWAY, false),
    ] {
        let node = SeenNode { role, status, ..view.nodes[0].clone() };
        assert_eq!(propose(&view).takes_list(&node), takes_list, "{role:?} {status:?}");
    }
}

#[test]
fn abandoning_needs_every_node_that_is_not_given_up() {
    let mut view = removal(EMPTY, AWAY, PLANNED);
    view.nodes[1].copy = RosterCopy::NotKept;
    assert_eq!(propose(&view).to_abandon().unwrap_err(), Refusal::TooFew { needed: 3, found: 2 });

    view.nodes[2].is_given_up = true;
    assert_eq!(addresses(propose(&view).to_abandon().unwrap()), "b");
}

#[test]
fn plan_is_removed_unless_its_set_was_opened_meanwhile() {
    let view = healthy(PLANNED);
    assert_eq!(propose(&view).without_plan(Some(&roster(PLANNED))), Ok(roster(ABC)));
    assert_eq!(propose(&view).without_plan(Some(&roster(BOTH_SETS))), Err(Refusal::AlreadyOpen));
}

#[test]
fn half_of_the_nodes_decide_no_plan() {
    let plan = plan(4, (3, Role::Leaves));
    let view = view(&plan, &[1, 2, 3, 4].map(|server| admitted(server, OURS)));
    assert_eq!(propose(&view).validate_plan_nodes(2), Err(Refusal::TooFew { needed: 3, found: 2 }));
}
