use super::fixture::*;
use crate::id::Members;
use crate::{NodeChange, NodeSetChange, NodeSetError, Progress};

fn removal_of_first(fleet: &Fleet) -> NodeSetChange {
    let nodes = fleet.locks.nodes().len();
    fleet.run(fleet.builder(0..nodes).change_nodes(NodeChange::Remove("node0".to_owned()))).unwrap()
}

fn addition(fleet: &Fleet) -> NodeSetChange {
    let added = fleet.locks.nodes().len();
    let builder = fleet.builder(0..added + 1).node_set(1);
    fleet.run(builder.change_nodes(NodeChange::Add(format!("node{added}")))).unwrap()
}

#[test]
fn new_set_settles_after_the_old_locks_and_above_their_tokens() {
    let fleet = Fleet::new(4);
    let change = removal_of_first(&fleet);
    fleet.run(change.open()).unwrap();
    assert_eq!(fleet.marker(1).node_set.stage, Stage::Open { nodes: 4, quorum: 3 });
    assert_eq!(fleet.marker(1).node_set.quorum, 2);

    let mut finish = Box::pin(change.finish());
    fleet.assert_pending(&mut finish, MAX_TTL);
    for node in 0..4 {
        assert_eq!(fleet.marker(node).node_set.stage, Stage::Closed);
    }

    fleet.raise_floor(0, HIGH_TOKEN);
    fleet.run(finish).unwrap();
    assert_eq!(fleet.marker(1).node_set.stage, Stage::Settled);
    assert!(fleet.marker(1).floor >= Some(HIGH_TOKEN));
}

#[test]
fn added_node_with_a_clock_far_ahead_raises_no_floor() {
    let fleet = Fleet::new(3);
    let floor = fleet.marker(0).floor.unwrap();
    fleet.stores[3].step_clock(3_600_000_000);

    let change = addition(&fleet);
    fleet.run(change.open()).unwrap();
    fleet.run(change.finish()).unwrap();
    assert!(fleet.marker(0).floor < Some(floor + 600_000_000), "{:?}", fleet.marker(0));
}

#[test]
fn plan_on_a_minority_opens_nothing() {
    let fleet = Fleet::new(3);
    fleet.fail(0..2, Call::SwapRoster);

    assert_fails(&fleet.run(removal_of_first(&fleet).open()), "(1 ready, 2 needed): node0: failed");
    assert_eq!(fleet.roster(2).unwrap().latest(), Some(0));
    assert_eq!(fleet.count(2, Call::Mark), 0);
}

#[test]
fn plan_that_stays_on_a_node_is_not_abandoned() {
    let fleet = Fleet::new(3);
    let change = removal_of_first(&fleet);
    fleet.fail(0..2, Call::SwapRoster);
    assert_fails(&fleet.run(change.open()), "(1 ready, 2 needed): node0: failed");

    fleet.fail(2..3, Call::SwapRoster);
    assert_fails(&fleet.run(change.abandon()), "(0 ready, 1 needed): node2: failed");
}

#[test]
fn node_without_the_list_gets_no_marker() {
    let fleet = Fleet::new(4);
    fleet.fail(1..2, Call::SwapRoster);
    fleet.run(removal_of_first(&fleet).open()).unwrap();

    assert_eq!(fleet.count(1, Call::Mark), 0);
}

#[test]
fn node_of_another_fleet_gets_no_list() {
    let fleet = Fleet::new(4);
    fleet.run(fleet.builder(4..8).init()).unwrap();
    fleet.server(1).store = 4;
    fleet.run(removal_of_first(&fleet).open()).unwrap();
    assert_eq!(fleet.count(1, Call::SwapRoster), 0);
}

#[test]
fn node_of_another_fleet_is_not_added() {
    let fleet = Fleet::new(3);
    fleet.run(fleet.builder(3..4).init()).unwrap();
    let theirs = fleet.marker(3);

    assert_fails(&fleet.run(addition(&fleet).open()), "node3 is in use");
    assert_eq!(fleet.marker(3), theirs);
}

#[test]
fn silent_node_that_stays_stops_the_change_before_it_closes() {
    let fleet = Fleet::new(4);
    let change = removal_of_first(&fleet);
    fleet.run(change.open()).unwrap();
    fleet.server(1).is_down = true;

    assert_fails(&fleet.run(change.finish()), "node1 cannot be reached");
    assert_eq!(fleet.run(change.progress()).unwrap(), Progress::Open);
}

#[test]
fn marker_counts_only_if_its_probe_confirms_it() {
    let fleet = Fleet::new(2);
    let change = removal_of_first(&fleet);
    fleet.delay(1..2, Call::Probe, MOMENT);
    fleet.forget_requests();
    fleet.interrupt(change.progress(), || fleet.raise_floor(1, HIGH_TOKEN)).unwrap();
    assert_eq!(fleet.count(1, Call::Probe), 2);

    fleet.server(1).hides_counter_bound = true;
    assert_fails(&fleet.run(change.progress()), "(1 ready, 2 needed): the others have lost");
}

#[test]
fn second_address_of_a_member_is_not_added() {
    let fleet = Fleet::new(3);
    fleet.server(0).instance = Some("same".to_owned());
    fleet.server(3).instance = Some("same".to_owned());

    assert_fails(&fleet.run(addition(&fleet).open()), "node3 is the same server as node0");
}

#[test]
fn needed_node_passes_its_quarantine_before_the_opening() {
    let fleet = Fleet::new(1);
    let change = addition(&fleet);
    fleet.delay(0..1, Call::Probe, MOMENT);

    let mut open = Box::pin(change.open());
    fleet.assert_pending(&mut open, MAX_TTL);
    assert!(matches!(fleet.server(1).marks[..], [Mark::Quarantine { .. }]));
    assert!(fleet.roster(0).unwrap().plan.is_some());
    assert_eq!(fleet.roster(1).unwrap().outside, Some(0));
    assert_eq!(fleet.marker(0).node_set.epoch, 0);

    fleet.raise_floor(0, HIGH_TOKEN);
    fleet.run(open).unwrap();
    assert!(fleet.marker(1).floor >= Some(HIGH_TOKEN));
    assert_eq!(fleet.marker(0).node_set.quorum, 2);
    assert_eq!(fleet.marker(0).node_set.stage, Stage::Open { nodes: 1, quorum: 1 });
}

#[test]
fn change_is_validated_again_after_the_quarantine_of_the_added_node() {
    let fleet = Fleet::new(1);
    let change = addition(&fleet);

    let result = fleet.interrupt(change.open(), || {
        fleet.server(0).instance = Some("same".to_owned());
        fleet.server(1).instance = Some("same".to_owned());
    });
    assert_fails(&result, "node1 is the same server as node0");
    assert_eq!(fleet.marker(0).node_set.epoch, 0);
}

#[test]
fn other_plan_on_one_node_stops_a_change_before_its_first_write() {
    let fleet = Fleet::new(3);
    let mut planned = fleet.roster(2).unwrap();
    planned.plan = Some((1, Members::of(["other"])));
    fleet.set_roster(2, &planned.to_string());

    assert_fails(
        &fleet.run(removal_of_first(&fleet).open()),
        "another change has already planned node set 1",
    );
    assert_eq!(fleet.count(0, Call::SwapRoster), 0);
}

#[test]
fn change_needs_majorities_and_a_new_number() {
    let fleet = Fleet::new(3);
    let removal = fleet.builder(0..3).quorum(3).change_nodes(NodeChange::Remove("node0".to_owned()));
    assert!(matches!(fleet.run(removal), Err(NodeSetError::NotMajority)));

    let addition = fleet.builder(0..3).change_nodes(NodeChange::Add("node0".to_owned()));
    assert!(matches!(fleet.run(addition), Err(NodeSetError::AlreadyIn { .. })));

    let repeated = fleet.builder(0..3).node(fleet.locks.nodes()[1].clone());
    assert_fails(
        &fleet.run(repeated.change_nodes(NodeChange::Remove("node0".to_owned()))),
        "node1 is given twice",
    );
}

/// An open marker would serve the clients of the old set again.
#[test]
fn repeated_opening_writes_nothing_once_the_old_set_is_shut_out() {
    for is_finished in [false, true] {
        let fleet = Fleet::new(4);
        let change = removal_of_first(&fleet);
        fleet.run(change.open()).unwrap();
        fleet.assert_pending(&mut Box::pin(change.finish()), MOMENT);
        if is_finished {
            fleet.run(change.finish()).unwrap();
        }

        fleet.stores[1].flush();
        fleet.run(change.open()).unwrap();
        assert_eq!(fleet.stores[1].memory_status(), MemoryStatus::Unmarked(None));
    }
}

#[test]
fn change_that_is_open_on_too_few_nodes_cannot_be_finished() {
    let fleet = Fleet::new(4);
    let change = removal_of_first(&fleet);
    fleet.fail(1..3, Call::Mark);
    assert_fails(&fleet.run(change.open()), "(1 ready, 2 needed): the others have lost");

    assert_fails(&fleet.run(change.finish()), "the new node set is not open");
    assert_eq!(fleet.run(change.progress()).unwrap(), Progress::Opening);
}

#[test]
fn repeated_finish_gives_a_late_node_its_floor() {
    let fleet = Fleet::new(4);
    let change = removal_of_first(&fleet);
    fleet.run(change.open()).unwrap();
    fleet.interrupt(change.finish(), || fleet.fail(1..2, Call::Mark)).unwrap();

    fleet.server(1).failures.clear();
    fleet.raise_floor(2, HIGH_TOKEN);
    fleet.run(change.finish()).unwrap();
    assert!(fleet.marker(1).floor >= Some(HIGH_TOKEN));
}

#[test]
fn opening_waits_only_if_the_old_nodes_are_no_quorum_of_the_new_set() {
    let fleet = Fleet::new(3);
    let change = addition(&fleet);
    assert_eq!(fleet.run(change.time_to_open()).unwrap(), Duration::ZERO);

    fleet.stores[0].flush();
    assert_eq!(fleet.run(change.time_to_open()).unwrap(), change.wait());
}
