//! Errors advise `init` for new nodes, even while their first markers are being written, and give
//! no advice that cannot help.

use std::ops::Range;

use super::fixture::*;
use crate::Locks;

const NEW_NODES: Range<usize> = 3..6;

fn fail_acquires(fleet: &Fleet, nodes: Range<usize>, kind: NodeErrorKind) {
    for node in nodes {
        fleet.server(node).failures.insert(Call::Acquire, kind);
    }
}

fn advises_init(fleet: &Fleet, locks: &Locks) -> bool {
    let error = fleet.run(locks.lock(NAME).try_acquire()).unwrap_err();
    error.to_string().contains("redlock init")
}

#[test]
fn new_nodes_get_the_advice_only_while_their_markers_are_being_read() {
    use NodeErrorKind::{NotReady, ReadOnly};
    for (failing, kind) in [(3..4, NotReady), (3..5, NotReady), (NEW_NODES, NotReady), (3..4, ReadOnly)] {
        let fleet = Fleet::new(3);
        let locks = fleet.run(fleet.builder(NEW_NODES).build()).unwrap();
        fail_acquires(&fleet, failing.clone(), kind);

        assert_eq!(advises_init(&fleet, &locks), kind == NotReady, "{failing:?} {kind:?}");
    }
}

#[test]
fn new_nodes_get_the_advice_before_their_markers_are_written() {
    let fleet = Fleet::new(3);
    fleet.fail(NEW_NODES, Call::Mark);
    let locks = fleet.run(fleet.builder(NEW_NODES).build()).unwrap();
    fail_acquires(&fleet, NEW_NODES, NodeErrorKind::NotReady);

    assert!(advises_init(&fleet, &locks));
}

#[test]
fn nodes_that_store_a_lock_get_no_advice() {
    let fleet = Fleet::new(3);
    let locks = fleet.run(fleet.builder(NEW_NODES).build()).unwrap();
    fleet.grant(3);
    fleet.grant(4);
    fail_acquires(&fleet, NEW_NODES, NodeErrorKind::NotReady);

    assert!(!advises_init(&fleet, &locks));
}

#[test]
fn nodes_that_another_client_has_initialised_get_no_advice() {
    let fleet = Fleet::new(3);
    let locks = fleet.run(fleet.builder(NEW_NODES).build()).unwrap();
    fleet.run(fleet.builder(NEW_NODES).init()).unwrap();
    fail_acquires(&fleet, NEW_NODES, NodeErrorKind::NotReady);

    assert!(!advises_init(&fleet, &locks));
}

#[test]
fn flushed_nodes_get_no_advice() {
    let fleet = Fleet::new(3);
    let _guard = fleet.run(fleet.locks.lock("other").acquire()).unwrap();
    fleet.stores.iter().for_each(|store| store.flush());
    fail_acquires(&fleet, 0..3, NodeErrorKind::NotReady);

    assert!(!advises_init(&fleet, &fleet.locks));
}

/// A master without its replicas refuses that write, and would refuse locks without the guard too.
#[test]
fn restart_guard_is_not_blamed_if_the_admission_cannot_be_written() {
    let fleet = Fleet::new(1);
    let error = || fleet.run(fleet.locks.lock(NAME).try_acquire()).unwrap_err().to_string();
    fleet.stores[0].flush();
    fleet.inspect();
    assert!(error().contains("restartGuard = false"), "{}", error());

    fleet.fail(0..1, Call::Mark);
    fleet.time.advance(MAX_TTL + SECOND);
    fleet.inspect();
    assert!(!error().contains("restartGuard"), "{}", error());
}
