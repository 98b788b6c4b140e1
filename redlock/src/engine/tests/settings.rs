use super::fixture::*;
use crate::{AcquireError, BuildError, GroupsError, LockGroups};

#[test]
fn configured_drift_and_quorum_reach_the_rules() {
    let fleet = Fleet::new(1);
    let client = fleet.run(fleet.builder(1..4).drift_factor(0.2).quorum(3).init()).unwrap();
    let guard = fleet.run(client.lock(NAME).acquire()).unwrap();

    assert!(guard.remaining() <= 8 * SECOND);
    assert!(client.client.driver.restart_guard.as_ref().unwrap().rules.quarantine >= 36 * SECOND);
    assert_eq!(fleet.marker(1).node_set.quorum, 3);
}

#[test]
fn defaults_trust_neither_an_aof_nor_eviction() {
    let fleet = Fleet::new(1);
    let settings = &fleet.locks.client.settings;

    assert!(!settings.trust_aof && !settings.allow_eviction);
    assert_eq!(fleet.marker(0).node_set.max_ttl, MAX_TTL);
}

#[test]
fn no_validity_outlasts_max_ttl() {
    let fleet = Fleet::new(1);
    let long = fleet.locks.lock(NAME).ttl(MAX_TTL + MOMENT);
    assert!(matches!(fleet.run(long.acquire()), Err(AcquireError::TtlAboveMax { .. })));

    let learning = fleet.builder(0..1).max_ttl_from_nodes().ttl(2 * MAX_TTL);
    assert!(matches!(fleet.run(learning.build()), Err(BuildError::TtlAboveMax { .. })));
}

#[test]
fn nodes_keep_the_part_of_a_ttl_on_which_the_holder_cannot_rely() {
    let fleet = Fleet::new(1);
    fleet.run(fleet.builder(1..2).max_ttl(2 * MAX_TTL).init()).unwrap();
    let client = fleet.run(fleet.builder(1..2).max_ttl_from_nodes().build()).unwrap();
    let guard = fleet.run(client.lock(NAME).ttl(2 * MAX_TTL).acquire()).unwrap();

    assert!(guard.remaining() <= MAX_TTL);
    assert!(fleet.key(1).remaining >= Some(2 * MAX_TTL));
}

#[test]
fn one_node_that_cannot_keep_a_promise_refuses_the_request() {
    let fleet = Fleet::new(3);
    fleet.server(1).abilities.outlives_holder = false;
    fleet.server(1).abilities.fencing = false;
    let locks = fleet.run(fleet.builder(0..3).fencing(false).build()).unwrap();

    let lasting = locks.lock(NAME).hold_at_least(SECOND);
    assert!(matches!(fleet.run(lasting.acquire()), Err(AcquireError::EndsWithHolder { .. })));

    let periodic = locks.lock(NAME).once_per(SECOND);
    assert!(matches!(fleet.run(periodic.acquire()), Err(AcquireError::PeriodUnsupported { .. })));
}

#[test]
fn change_of_groups_keeps_names_and_tokens_in_their_places() {
    let fleet = Fleet::new(1);
    let other = fleet.run(fleet.builder(1..2).init()).unwrap();
    let old = LockGroups::new([("a", fleet.locks.clone())]).unwrap();
    let new = LockGroups::new([("b", other.clone())]).unwrap();

    let changing = LockGroups::changing(&old, &new).unwrap();
    assert!(matches!(LockGroups::changing(&changing, &new), Err(GroupsError::AlreadyChanging)));
    assert!(matches!(LockGroups::changing(&old, &changing), Err(GroupsError::AlreadyChanging)));

    let swapped = LockGroups::new([("a", other), ("b", fleet.locks.clone())]).unwrap();
    assert!(matches!(LockGroups::changing(&old, &swapped), Err(GroupsError::DifferentLocks { .. })));

    let unfenced = fleet.run(fleet.builder(1..2).fencing(false).build()).unwrap();
    let unfenced = LockGroups::new([("b", unfenced)]).unwrap();
    assert!(matches!(LockGroups::changing(&old, &unfenced), Err(GroupsError::MixedFencing { .. })));
}
