use super::fixture::*;
use crate::engine::query::inspect::inspect;
use crate::{LockView, Occupancy, OwnerToken, RevokeError, Ttl};

fn look(fleet: &Fleet) -> LockView {
    fleet.run(fleet.locks.look(NAME)).unwrap()
}

#[test]
fn half_of_the_nodes_prove_nothing() {
    let fleet = Fleet::new(4);
    fleet.fail(0..2, Call::Inspect);
    let view = look(&fleet);
    assert!(!view.is_free() && !view.is_known());
    assert_eq!(view.occupancy(), Occupancy::Unknown, "a neighbouring node set has a quorum of two");

    let _guard = fleet.acquire();
    assert_eq!(look(&fleet).occupancy(), Occupancy::Unknown);
}

#[test]
fn server_with_two_addresses_counts_once() {
    let fleet = Fleet::new(3);
    fleet.server(1).store = 0;
    fleet.server(2).is_down = true;

    assert!(!look(&fleet).is_free());
    assert_fails(&fleet.run(fleet.locks.list()), "it is the same server as node0");
    assert_fails(&fleet.run(fleet.locks.period(NAME)), "it is the same server as node0");
    assert_fails(&fleet.run(fleet.locks.periods()), "it is the same server as node0");

    fleet.grant(0);
    assert_eq!(look(&fleet).occupancy(), Occupancy::Unknown);
}

#[test]
fn reply_does_not_count_if_its_server_has_changed_meanwhile() {
    let fleet = Fleet::new(1);
    fleet.grant(0);
    fleet.delay(0..1, Call::Inspect, MOMENT);

    let inspection = inspect(fleet.driver(), name(), SECOND);
    let view = fleet.interrupt(inspection, || {
        let quarantine = Mark::Quarantine { incarnation: Incarnation::new(7), lasts: MAX_TTL };
        fleet.mark(0, fleet.marker(0).node_set, quarantine);
    });
    assert_eq!(view.occupancy(), Occupancy::Unknown);
}

#[test]
fn node_in_quarantine_completes_no_list() {
    let fleet = Fleet::new(3);
    fleet.stores[0].flush();
    fleet.inspect();
    fleet.fail(1..2, Call::List);

    assert_fails(&fleet.run(fleet.locks.list()), "node0: new, restarted or flushed");
}

#[test]
fn list_needs_a_later_reading_of_the_clock() {
    let fleet = Fleet::new(3);
    fleet.fail(0..2, Call::Probe);

    assert_fails(&fleet.run(fleet.locks.list()), "only 1 did (node0: failed");
}

#[test]
fn list_awaits_a_slow_node_in_place_of_a_failed_one() {
    let fleet = Fleet::new(3);
    fleet.grant(0);
    fleet.grant(2);
    fleet.fail(0..1, Call::List);
    fleet.delay(2..3, Call::List, MOMENT);

    assert_eq!(fleet.run(fleet.locks.list()).unwrap().len(), 1);
}

#[test]
fn revocation_returns_only_after_the_validity() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    let valid_until = guard.valid_until();
    fleet.run(fleet.locks.revoke(NAME)).unwrap();
    assert!(fleet.time.now() >= valid_until);

    let request = fleet.server(0).revocations.remove(0);
    assert!(request.ttl.get() >= TTL);
    assert_eq!(Some(request.retention), fleet.locks.client.settings.fencing);
}

#[test]
fn revocation_that_may_have_written_is_unconfirmed() {
    for delay in [MOMENT, SECOND] {
        let fleet = Fleet::new(3);
        let _guard = fleet.acquire();
        fleet.delay(0..3, Call::Revoke, delay);

        let result = fleet.interrupt(fleet.locks.revoke(NAME), || {
            fleet.fail(0..3, Call::Inspect);
            fleet.fail(0..3, Call::Revoke);
        });
        assert!(matches!(result, Err(RevokeError::Unconfirmed { .. })), "{result:?}");
    }
}

#[test]
fn readers_on_different_nodes_are_not_one_holder() {
    let fleet = Fleet::new(3);
    for node in 0..3 {
        let owner = OwnerToken::from_bytes([node; OwnerToken::BYTES]);
        let mut request = AcquireRequest::new(name(), owner, Ttl::new(TTL).unwrap(), fleet.time.now());
        request.mode = LockMode::Shared;
        fleet.run(fleet.store(node.into()).acquire(request)).unwrap();
    }

    assert_eq!(look(&fleet).occupancy(), Occupancy::Vacant);
}

#[test]
fn query_awaits_the_node_that_decides_on_a_further_reader() {
    let fleet = Fleet::new(3);
    let reader = fleet.locks.lock(NAME).shared();
    let _first = fleet.run(reader.acquire()).unwrap();
    fleet.fail(0..1, Call::Acquire);
    let _second = fleet.run(reader.acquire()).unwrap();

    fleet.delay(2..3, Call::Inspect, MOMENT);
    let view = fleet.run(inspect(fleet.driver(), name(), SECOND));
    assert_eq!(view.holder().unwrap().readers, 2);
}
