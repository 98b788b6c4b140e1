//! A forked child shares the sockets of its parent, so any request of it could end the parent's
//! locks.

use std::sync::Arc;

use futures::FutureExt;

use super::fixture::*;
use crate::engine::fleet::Driver;
use crate::env::Process;
use crate::{DriftFactor, LockGuard, LockState, LostReason, Protections};

fn assert_child_sends_nothing<T>(fleet: &Fleet, work: impl FnOnce() -> T) {
    fleet.forget_requests();
    let tasks = fleet.time.tasks();
    Process::as_child(|| drop(work()));

    assert_eq!(fleet.server(0).calls, []);
    assert_eq!(fleet.time.tasks(), tasks);
}

#[test]
fn child_neither_ends_nor_hands_off_a_lease() {
    let release = |guard: LockGuard| drop(guard.release().now_or_never());
    for end in [drop, LockGuard::let_expire, release] {
        let fleet = Fleet::new(1);
        let guard = fleet.acquire();
        let view = guard.held();
        let mut waiter = Box::pin(fleet.locks.lock(NAME).acquire());
        fleet.assert_pending(&mut waiter, MOMENT);

        assert_child_sends_nothing(&fleet, || end(guard));
        assert_eq!(view.state(), LockState::Held);
    }
}

#[test]
fn child_holds_nothing() {
    let fleet = Fleet::new(1);
    let guard = fleet.acquire();

    assert_child_sends_nothing(&fleet, || {
        assert_eq!(guard.lost().now_or_never(), Some(Some(LostReason::Forked)));
        assert!(guard.valid_until() <= fleet.time.now());
        assert_fails(&guard.extend().now_or_never().unwrap(), "the lock is lost: it belongs to the parent");
        assert_fails(&fleet.locks.lock("other").acquire().now_or_never().unwrap(), "built in the parent");
    });
}

#[test]
fn child_takes_back_no_round_and_no_period() {
    for call in [Call::Acquire, Call::WritePeriod] {
        let fleet = Fleet::new(3);
        fleet.delay(1..3, call, 2 * MOMENT);
        let mut pending = Box::pin(fleet.locks.lock(NAME).once_per(MAX_TTL).acquire());
        fleet.assert_pending(&mut pending, MOMENT);

        assert_child_sends_nothing(&fleet, || pending);
    }
}

#[test]
fn child_gets_no_reply_from_any_node() {
    let fleet = Fleet::new(1);
    let driver = fleet.driver();

    Process::as_child(|| {
        assert_fails(
            &driver.probe_each([0], SECOND).now_or_never().unwrap()[0].1,
            "the parent of this forked process",
        );
        assert_fails(
            &driver.inspect(&name(), SECOND, |_| false).now_or_never().unwrap()[0].1,
            "the parent of this forked process",
        );
        assert_fails(&driver.list(0).now_or_never().unwrap(), "the parent of this forked process");
    });
}

/// Some nodes end their session when they are dropped, and its locks with it.
#[test]
fn child_drops_no_node() {
    let fleet = Fleet::new(1);
    let nodes = vec![fleet.store(1) as _];
    let driver = Driver::new(
        fleet.time.env(),
        nodes,
        fleet.locks.quorum(),
        DriftFactor::DEFAULT,
        SECOND,
        Protections::default(),
        None,
    );
    let references = Arc::strong_count(&fleet.stores[1]);

    Process::as_child(|| drop(driver));
    assert_eq!(Arc::strong_count(&fleet.stores[1]), references);
}
