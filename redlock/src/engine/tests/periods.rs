use super::fixture::*;
use crate::node::PeriodScope;
use crate::{AcquireError, Lock, LostReason, NodeChange, PeriodError};

const DAY: Duration = Duration::from_secs(86_400);

fn daily(fleet: &Fleet) -> Lock {
    fleet.locks.lock(NAME).once_per(DAY)
}

fn store_period(fleet: &Fleet, store: usize) {
    let now = fleet.time.now().as_micros();
    let due = (fleet.time.now() + DAY).as_micros();
    let record = PeriodRecord { version: HIGH_TOKEN, started: now, due, expires: due, holder: String::new() };

    let request = PeriodRequest { name: name(), write: Some(PeriodWrite::new(record, now)) };
    fleet.run(fleet.store(store).period(PeriodScope::OwnPrefix, request)).unwrap();
}

fn has_record(fleet: &Fleet, store: usize) -> bool {
    fleet
        .run(fleet.store(store).period(PeriodScope::OwnPrefix, PeriodRequest::read(name())))
        .unwrap()
        .is_some()
}

#[test]
fn period_has_a_token_from_the_nodes() {
    let fleet = Fleet::new(1);
    let unfenced = fleet.run(fleet.builder(0..1).fencing(false).build()).unwrap();
    let lock = unfenced.lock(NAME).once_per(DAY);
    let first = fleet.run(lock.acquire()).unwrap();
    assert!(first.fencing_token().is_some());

    fleet.run(first.give_back_period()).unwrap();
    let _second = fleet.interrupt(lock.acquire(), || drop(first)).unwrap();
    assert_eq!(fleet.count(0, Call::Acquire), 2, "the lock is not handed over");
}

#[test]
fn record_on_the_slowest_node_counts_and_is_copied() {
    let fleet = Fleet::new(3);
    store_period(&fleet, 2);
    fleet.delay(2..3, Call::ReadPeriod, MOMENT);
    fleet.delay(2..3, Call::List, MOMENT);
    assert_eq!(fleet.run(fleet.locks.periods()).unwrap().len(), 1);

    assert!(matches!(fleet.run(daily(&fleet).acquire()), Err(AcquireError::NotDue(_))));
    assert!(has_record(&fleet, 0));
}

#[test]
fn node_that_keeps_a_later_record_confirms_no_start() {
    for is_first_failing in [false, true] {
        let fleet = Fleet::new(3);
        fleet.delay(0..3, Call::ReadPeriod, MOMENT);
        if is_first_failing {
            fleet.fail(0..1, Call::WritePeriod);
        }

        let result = fleet.interrupt(daily(&fleet).acquire(), || {
            store_period(&fleet, 1);
            store_period(&fleet, 2);
        });
        assert!(matches!(result, Err(AcquireError::Unavailable { .. })), "{result:?}");
    }
}

#[test]
fn lost_lock_starts_no_period() {
    for call in [Call::ReadPeriod, Call::WritePeriod] {
        let fleet = Fleet::new(1);
        fleet.delay(0..1, call, MOMENT);
        let result =
            fleet.interrupt(daily(&fleet).acquire(), || fleet.driver().lose_leases(LostReason::OtherFleet));

        assert!(matches!(result, Err(AcquireError::LostBeforeStart { .. })), "{result:?}");
        assert_eq!(has_record(&fleet, 0), call == Call::WritePeriod);
        assert!(fleet.run(fleet.locks.period(NAME)).unwrap().is_none());
    }
}

#[test]
fn lost_lock_resets_no_period() {
    let fleet = Fleet::new(1);
    store_period(&fleet, 0);
    fleet.delay(0..1, Call::ReadPeriod, MOMENT);
    let result =
        fleet.interrupt(daily(&fleet).reset_period(), || fleet.driver().lose_leases(LostReason::OtherFleet));

    assert_fails(&result, "lost before its period was recorded");
    assert!(fleet.run(fleet.locks.period(NAME)).unwrap().is_some());
}

#[test]
fn period_applies_beside_a_lock_without_one() {
    let fleet = Fleet::new(1);
    store_period(&fleet, 0);
    let result = fleet.run(Lock::acquire_all([fleet.locks.lock("other"), daily(&fleet)]));

    assert!(matches!(result, Err(AcquireError::NotDue(_))));
}

#[test]
fn list_of_periods_needs_enough_lists() {
    let fleet = Fleet::new(3);
    fleet.fail(0..2, Call::List);

    assert_fails(&fleet.run(fleet.locks.periods()), "(node0: failed by the test; node1: failed");
}

#[test]
fn list_of_periods_needs_a_quorum_of_confirmed_markers() {
    let fleet = Fleet::new(4);
    fleet.server(0).hides_counter_bound = true;
    fleet.fail(1..2, Call::Probe);

    assert_fails(&fleet.run(fleet.locks.periods()), "node0: its marker has changed");
}

/// Restarts a node, and lets this client's monitor admit it.
fn readmit(fleet: &Fleet, node: usize) {
    fleet.stores[node].crash_losing_memory();
    let is_admitted = || fleet.stores[node].memory_status().may_grant();
    for _ in 0..100 {
        fleet.inspect();
        if is_admitted() {
            return;
        }
        fleet.time.advance(SECOND);
    }
    panic!("the node is still in quarantine");
}

#[test]
fn only_the_client_that_admits_a_node_copies_records() {
    let fleet = Fleet::new(3);
    (0..3).for_each(|store| store_period(&fleet, store));
    let clients: Vec<_> = (0..50).map(|_| fleet.run(fleet.builder(0..3).build()).unwrap()).collect();
    fleet.forget_requests();

    fleet.stores[1].crash_losing_memory();
    fleet.time.advance(MAX_TTL * 2);
    assert!(has_record(&fleet, 1));
    assert_eq!(fleet.count(0, Call::List), 2, "one list of all prefixes, and one of its own");
    drop(clients);
}

#[test]
fn nodes_that_start_together_are_not_listed() {
    let fleet = Fleet::new(1);
    let locks = fleet.run(fleet.builder(1..4).build()).unwrap();
    let _guard = fleet.run(locks.lock(NAME).wait_at_most(MAX_TTL * 3).acquire()).unwrap();

    assert_eq!(fleet.count(1, Call::List), 0);
}

#[test]
fn shutdown_waits_for_the_copy_within_its_limit() {
    for (limit, is_copied) in [(SECOND * 5, true), (MOMENT, false)] {
        let fleet = Fleet::new(3);
        store_period(&fleet, 0);
        fleet.delay(0..3, Call::List, SECOND);
        readmit(&fleet, 1);
        fleet.locks.client.refills.start_due(fleet.driver());

        let report = fleet.run(fleet.locks.shutdown(limit));
        assert_eq!((has_record(&fleet, 1), report.unsettled), (is_copied, 0));
    }
}

#[test]
fn lists_are_checked_once_and_cost_a_start_no_time() {
    let fleet = Fleet::new(3);
    fleet.delay(0..3, Call::List, SECOND);
    let started = fleet.time.now();

    for name in ["first", "second"] {
        let _guard = fleet.run(fleet.locks.lock(name).once_per(DAY).acquire()).unwrap();
    }
    assert!(fleet.time.now().saturating_since(started) < MOMENT);
    assert_eq!(fleet.count(0, Call::List), 1);
}

#[test]
fn start_is_refused_only_if_the_nodes_will_never_list() {
    for (kind, is_refused) in [(NodeErrorKind::Unsupported, true), (NodeErrorKind::Unreachable, false)] {
        let fleet = Fleet::new(3);
        for node in 0..2 {
            fleet.server(node).failures.insert(Call::List, kind);
        }

        let result = fleet.run(daily(&fleet).acquire());
        assert_eq!(matches!(result, Err(AcquireError::CannotListPeriods { .. })), is_refused, "{result:?}");
        assert_eq!(has_record(&fleet, 2), !is_refused);
        let copied = fleet.run(fleet.locks.copy_periods());
        assert_eq!(matches!(copied, Err(PeriodError::CannotList { .. })), is_refused, "{copied:?}");
    }
}

/// Copies the records of three nodes for a change that adds a fourth.
fn copy_to_added(fleet: &Fleet) -> Result<usize, PeriodError> {
    let change = fleet.builder(0..4).node_set(1).change_nodes(NodeChange::Add("node3".to_owned()));
    fleet.run(fleet.run(change).unwrap().copy_periods())
}

fn copy_for_removal_of_first(fleet: &Fleet, nodes: usize) -> Result<usize, PeriodError> {
    let change = fleet.builder(0..nodes).change_nodes(NodeChange::Remove("node0".to_owned()));
    fleet.run(fleet.run(change).unwrap().copy_periods())
}

#[test]
fn copy_reaches_a_slow_node_even_if_it_refuses_to_list() {
    for refuses in [false, true] {
        let fleet = Fleet::new(3);
        store_period(&fleet, 0);
        fleet.delay(3..4, Call::ReadPeriod, MOMENT);
        if refuses {
            fleet.server(3).failures.insert(Call::List, NodeErrorKind::Denied);
        }

        assert_eq!(copy_to_added(&fleet).unwrap(), 1);
        assert!(has_record(&fleet, 3));
    }
}

#[test]
fn copy_fails_if_a_node_of_the_new_set_may_lack_a_record() {
    for call in [Call::List, Call::ReadPeriod, Call::WritePeriod] {
        let fleet = Fleet::new(3);
        store_period(&fleet, 0);
        fleet.fail(3..4, call);

        assert_fails(&copy_to_added(&fleet), "(node3: failed by the test)");
    }
}

#[test]
fn copy_is_not_repeated_without_a_dead_added_node() {
    let fleet = Fleet::new(3);
    store_period(&fleet, 0);
    fleet.server(3).is_down = true;

    assert_fails(&copy_to_added(&fleet), "(node3: failed by the test)");
}

#[test]
fn list_of_an_added_node_proves_nothing() {
    let fleet = Fleet::new(3);
    fleet.fail(0..2, Call::List);

    assert_fails(&copy_to_added(&fleet), "(node0: failed by the test; node1: failed");
}

#[test]
fn copy_leaves_out_a_removed_node_only_if_it_is_dead() {
    let fleet = Fleet::new(2);
    store_period(&fleet, 1);
    fleet.fail(0..1, Call::ReadPeriod);
    assert_fails(&copy_for_removal_of_first(&fleet, 2), "(node0: failed by the test)");

    fleet.server(0).is_down = true;
    assert_eq!(copy_for_removal_of_first(&fleet, 2).unwrap(), 1);
}

#[test]
fn copy_without_a_dead_node_still_needs_all_others() {
    let fleet = Fleet::new(4);
    store_period(&fleet, 2);
    fleet.server(0).is_down = true;
    fleet.fail(1..2, Call::ReadPeriod);

    assert_fails(&copy_for_removal_of_first(&fleet, 4), "(node1: failed by the test)");
}
