use super::fixture::*;
use crate::engine::query::inspect::inspect;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::{BuildError, LockState, LostReason, Occupancy};

/// Stores 3 to 5 are another fleet, which is older than the client's latest probes.
fn beside_another_fleet() -> Fleet {
    let fleet = Fleet::new(3);
    fleet.run(fleet.builder(3..6).init()).unwrap();
    fleet.time.advance(TTL);
    fleet.inspect();
    fleet
}

fn move_addresses(fleet: &Fleet) {
    for node in 0..3 {
        fleet.server(node).store = node + 3;
    }
    fleet.run(fleet.driver().probe_each(0..3, SECOND));
    fleet.time.advance(MOMENT);
}

#[test]
fn probes_of_another_fleet_end_leases_and_void_acquisitions() {
    let fleet = beside_another_fleet();
    let guard = fleet.acquire();
    move_addresses(&fleet);

    assert_eq!(guard.state(), LockState::Lost(LostReason::OtherFleet));
    assert_eq!(fleet.monitor().restart_guard.loss_since(0), Some(LostReason::OtherFleet));
}

#[test]
fn new_fleet_proves_nothing_while_old_locks_may_be_valid() {
    let fleet = beside_another_fleet();
    move_addresses(&fleet);

    assert_eq!(fleet.run(fleet.locks.look(NAME)).unwrap().occupancy(), Occupancy::Unknown);
    assert_fails(&fleet.run(fleet.locks.lock(NAME).retries(0).acquire()), "now leads to a different fleet");
    assert!(matches!(fleet.vote(0), Err(Rejection::NewFleet(_))));
}

/// Our addresses in its roster would make other clients skip their wait for the old fleet.
#[test]
fn waiting_client_raises_the_floor_but_leaves_the_roster_alone() {
    let fleet = beside_another_fleet();
    fleet.raise_floor(0, HIGH_TOKEN);
    fleet.run(fleet.driver().probe(0)).unwrap();
    fleet.inspect();
    move_addresses(&fleet);

    for _ in 0..2 {
        fleet.time.advance(TTL);
        fleet.inspect();
        assert!(fleet.marker(3).floor > Some(HIGH_TOKEN));
        assert!(fleet.roster(3).unwrap().excludes("node0"));
    }

    fleet.time.advance(MAX_TTL);
    fleet.inspect();
    assert!(!fleet.roster(3).unwrap().excludes("node0"));
}

#[test]
fn waiting_client_writes_the_roster_for_a_new_marker() {
    let fleet = beside_another_fleet();
    move_addresses(&fleet);
    fleet.stores[3].flush();
    fleet.inspect();

    assert_eq!(fleet.marker(3).floor, None);
    assert_eq!(fleet.roster(3), fleet.roster(4));
}

#[test]
fn grant_is_judged_by_its_own_marker() {
    let fleet = beside_another_fleet();
    let ours = fleet.grant(0);
    let theirs = Grant { process: ours.process, ..fleet.grant(3) };

    assert_eq!(fleet.validate(0, theirs.clone()), Err(Rejection::Unjudged));
    assert_eq!(fleet.driver().sender(0, &Ok(Reply::Granted(theirs.clone()))), theirs.incarnation);
}

#[test]
fn mixed_list_is_refused_at_the_start() {
    let fleet = beside_another_fleet();
    let result = fleet.run(fleet.builder(1..4).build());

    assert!(matches!(result, Err(BuildError::Misconfigured { .. })), "{result:?}");
}

#[test]
fn query_awaits_a_member_that_has_joined_another_fleet() {
    let fleet = beside_another_fleet();
    let incarnation = fleet.marker(2).incarnation;
    fleet.mark(2, fleet.marker(3).node_set, Mark::Init { incarnation, floor: 0 });
    fleet.inspect();
    let vote = fleet.vote(2);
    assert!(matches!(vote, Err(Rejection::Foreign(mismatch)) if mismatch.hides_holders()), "{vote:?}");

    fleet.delay(2..3, Call::Inspect, MOMENT);
    fleet.delay(2..3, Call::List, MOMENT);
    let view = fleet.run(inspect(fleet.driver(), name(), SECOND));
    assert_eq!(view.occupancy(), Occupancy::Unknown);
    assert!(!view.is_free());
    assert_fails(&fleet.run(fleet.locks.list()), "node2: the nodes of this list are in different fleets");
}

#[test]
fn query_judges_markers_that_the_monitor_has_not_seen() {
    let fleet = beside_another_fleet();
    fleet.server(0).store = 3;
    fleet.fail(2..3, Call::ReadPeriod);

    assert_fails(&fleet.run(fleet.locks.period(NAME)), "node0: it has joined another fleet");
}

#[test]
fn excluded_server_gets_no_roster() {
    let fleet = beside_another_fleet();
    let theirs = fleet.roster(3);
    fleet.server(0).store = 3;
    for _ in 0..2 {
        fleet.time.advance(TTL);
        fleet.inspect();
    }

    assert_eq!(fleet.roster(3), theirs);
}

#[test]
fn server_with_other_settings_gets_no_roster() {
    let fleet = Fleet::new(3);
    let other = NodeSetConfig { quorum: 3, ..fleet.marker(0).node_set };
    fleet.mark(0, other, Mark::Raise { floor: 0 });
    fleet.set_roster(0, "");
    fleet.set_roster(1, "");

    fleet.time.advance(TTL);
    fleet.inspect();

    assert_eq!(fleet.marker(0).node_set, other);
    assert_eq!(fleet.roster(0), None);
    assert!(fleet.roster(1).is_some(), "a member gets it");
}

#[test]
fn server_that_returns_to_its_address_gets_a_quarantine() {
    let fleet = Fleet::new(3);
    fleet.server(0).store = 3;
    fleet.inspect();

    fleet.server(0).store = 0;
    fleet.run(fleet.driver().probe(0)).unwrap();
    assert_eq!(fleet.vote(0), Err(Rejection::Foreign(ConfigMismatch::ReturnedServer)));

    fleet.inspect();
    assert_eq!(fleet.marker(0).floor, None);
}

#[test]
fn half_of_the_nodes_in_a_later_set_stop_a_start() {
    let fleet = Fleet::new(4);
    let later = NodeSetConfig { epoch: 1, ..fleet.marker(0).node_set };
    for node in 0..2 {
        fleet.mark(node, later, Mark::Raise { floor: 0 });
    }

    let result = fleet.run(fleet.builder(0..4).build());
    assert!(matches!(result, Err(BuildError::NodeSetChanged { ours: 0, theirs: 1 })), "{result:?}");
}

#[test]
fn init_gives_each_page_of_a_list_its_own_timeout() {
    let fleet = Fleet::new(3);
    fleet.stores[0].flush();
    fleet.server(1).empty_pages = 20;

    fleet.delay(1..2, Call::List, 60 * SECOND);
    assert!(matches!(fleet.run(fleet.builder(0..3).init()), Err(BuildError::LocksHeld { .. })));

    fleet.delay(1..2, Call::List, SECOND);
    fleet.run(fleet.builder(0..3).init()).unwrap();
}
