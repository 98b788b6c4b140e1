//! Renewal while a lock is held, and how a holder learns of the loss.

use std::time::Duration;

use futures::future::{join, join3};
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, ExtendError, LockState, LostReason, ReleaseError};

use crate::world::{MS, SECOND, World, begin};

/// An expiry may be reported this long before the validity ends, so that the report is never late.
const MOST_AHEAD: Duration = Duration::from_millis(5);

#[test]
fn lock_is_renewed_only_while_held() {
    let world = World::new(3);
    let client = world.client();
    let lock = |name: &str| client.locks.lock(name).ttl(SECOND);
    let acquired = world.within(SECOND, lock("a").acquire()).unwrap();
    let tried = world.within(SECOND, lock("b").try_acquire()).unwrap().unwrap();
    // Work under a lock has no time limit.
    world.sim.block_on(lock("c").run(|_| world.sim.sleep(100 * SECOND))).unwrap();
    assert_eq!([acquired.state(), tried.state()], [LockState::Held; 2]);
    world.within(SECOND, acquired.release()).unwrap();
    drop(tried);
    world.sim.advance(MS);
    let renewed = client.arrivals(Op::Extend).len();
    assert!(renewed > 900, "three nodes, three locks, a hundred TTLs: {renewed}");
    world.sim.advance(600 * SECOND);
    assert_eq!(client.arrivals(Op::Extend).len(), renewed);
    assert_eq!(["a", "b", "c"].map(|name| world.holders(name)), [0; 3]);
}

#[test]
fn all_nodes_are_asked_at_once() {
    let world = World::new(5);
    let client = world.distant_client(30);
    let started = world.sim.now();
    let guard = world.acquire(&client, "a", 10 * SECOND);
    world.within(SECOND, guard.extend()).unwrap();
    world.within(SECOND, guard.release()).unwrap();
    assert_eq!(world.since(started), 3 * 60 * MS);
    for (op, after) in [(Op::Acquire, 30), (Op::Extend, 90), (Op::Release, 150)] {
        assert_eq!(client.arrivals(op), [started.saturating_add(after * MS); 5], "{op:?}");
    }
}

#[test]
fn failed_renewal_is_reported_and_retried() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", 3 * SECOND);
    let fault = Fault::fail(NodeErrorKind::NotReady, Effect::None);
    client.links.iter().for_each(|link| link.next(Op::Extend, fault.clone()));
    let told = world.within(3 * SECOND, guard.state_changed_from(LockState::Held));
    assert_eq!(told, LockState::Suspect { until: guard.valid_until() });
    assert!(guard.is_valid());
    let told = world.within(3 * SECOND, guard.state_changed_from(told));
    assert_eq!(told, LockState::Held);
    world.sim.advance(60 * SECOND);
    assert_eq!(guard.state(), LockState::Held);
}

#[test]
fn loss_is_reported_before_the_validity_ends() {
    let world = World::new(5);
    let client = world.client();
    let guard = world.acquire(&client, "a", 3 * SECOND);
    client.links.iter().for_each(|link| link.hang());
    let valid_until = guard.valid_until();
    world.within(3 * SECOND, guard.at_risk(SECOND));
    assert_eq!(world.sim.now(), valid_until.saturating_sub(SECOND));
    assert!(guard.is_valid());
    assert_eq!(world.within(3 * SECOND, guard.lost()), Some(LostReason::Expired));
    assert!(world.sim.now() <= valid_until && world.sim.now() >= valid_until.saturating_sub(MOST_AHEAD));
    assert!(!guard.is_valid() && guard.remaining().is_zero());
    assert_eq!(guard.state(), LockState::Lost(LostReason::Expired));
    let error = world.within(SECOND, guard.release()).unwrap_err();
    assert!(matches!(error, ReleaseError::NotHeld { reason: Some(LostReason::Expired), .. }), "{error}");
}

#[test]
fn a_release_ends_a_renewal_that_is_under_way() {
    for reconnects in [false, true] {
        let world = World::new(3);
        let client = world.client();
        let guard = world.acquire(&client, "a", 30 * SECOND);
        let held = guard.held();

        // One node has renewed already when the release comes.
        client.links.iter().skip(1).for_each(|link| link.next(Op::Extend, Fault::delay(30 * MS, 30 * MS)));
        let releasing = async {
            world.sim.sleep(20 * MS).await;
            if reconnects {
                // The release overtakes the renewal over a new connection.
                client.links.iter().for_each(|link| link.break_connection());
            }
            guard.release().await
        };

        let (renewed, released) = world.within(SECOND, join(held.extend(), releasing));
        assert!(released.is_ok(), "{released:?}");
        assert!(matches!(renewed, Err(ExtendError::Released)), "{renewed:?}");

        world.sim.advance(SECOND);
        assert_eq!(world.holders("a"), 0);
        assert_eq!(
            (held.state(), held.is_valid(), held.remaining()),
            (LockState::Released, false, Duration::ZERO)
        );
        assert_eq!(world.within(MS, held.lost()), None);
        assert!(matches!(world.within(MS, held.extend()), Err(ExtendError::Released)));
    }
}

#[test]
fn shutdown_refuses_acquires_and_keeps_held_locks() {
    let world = World::new(3);
    let client = world.client();
    let [open, closing] = ["open", "closing"].map(|name| world.acquire(&client, name, 3 * SECOND));
    let waiting = client.locks.lock("open").acquire();
    let letting_go = world.after(SECOND, || drop(closing));

    let shutdown = client.locks.shutdown(2 * SECOND);
    let (report, refused, ()) =
        world.within(3 * SECOND, async { join3(shutdown, waiting, letting_go).await });

    assert!(matches!(refused, Err(AcquireError::ShutDown)), "{refused:?}");
    assert_eq!((report.open_guards, report.unsettled), (1, 0));
    assert_eq!(world.holders("closing"), 0, "at once: nothing is left to be done");
    for locks in [&client.locks, &client.locks.clone()] {
        assert!(matches!(world.within(MS, locks.lock("a").acquire()), Err(AcquireError::ShutDown)));
        assert!(matches!(world.within(MS, locks.lock("a").try_acquire()), Err(AcquireError::ShutDown)));
    }

    // The open guard is no longer renewed.
    assert_eq!(open.state(), LockState::Held);
    let valid_until = open.valid_until();
    assert_eq!(world.within(3 * SECOND, open.lost()), Some(LostReason::Expired));
    assert_eq!(open.valid_until(), valid_until);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn many_locks_outlast_a_short_outage() {
    let world = World::new(5);
    let client = world.client_with(|builder| builder.ttl(3 * SECOND));
    let guards = world.sim.block_on(async {
        let mut guards = Vec::new();
        for number in 0..1_500 {
            guards.push(client.locks.lock(format!("lock {number}")).acquire().await.unwrap());
        }
        guards
    });

    // Every renewal waits for its node timeout of 150 ms.
    client.links.iter().take(3).for_each(|link| link.hang());
    world.sim.advance(2 * SECOND);
    assert!(guards.iter().all(|guard| matches!(guard.state(), LockState::Suspect { .. })));

    // The locks have a second left when a quorum replies again.
    client.links.iter().take(3).for_each(|link| link.resume());
    world.sim.advance(900 * MS);
    let left = guards.iter().map(|guard| guard.remaining()).min().unwrap();
    assert!(left > 1_500 * MS, "{left:?}");
    assert!(guards.iter().all(|guard| guard.state() == LockState::Held));
}

#[test]
fn extension_succeeds_while_its_caller_is_not_polled() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", SECOND);
    let extension = begin(guard.extend());
    world.sim.advance(2 * SECOND);
    assert_eq!(world.within(SECOND, extension).unwrap(), guard.valid_until());
}

#[test]
fn shutdown_waits_for_a_quorum_but_no_dead_minority() {
    for fault in [Fault::refuse(), Fault::drop_request()] {
        for (dead, unsettled) in [(1, 0), (2, 1)] {
            let world = World::new(3);
            let client = world.client();
            let guard = world.acquire(&client, "a", 10 * SECOND);
            client.links[0].set(fault.clone());
            world.sim.advance(15 * SECOND);
            client.links[..dead].iter().for_each(|link| link.set(fault.clone()));
            drop(guard);
            let start = world.sim.now();
            let report = world.sim.block_on(client.locks.shutdown(5 * SECOND));
            assert_eq!((report.unsettled, world.since(start) < SECOND), (unsettled, dead == 1), "{fault:?}");
        }
    }
}

#[test]
fn node_that_never_had_the_key_confirms_no_release() {
    let world = World::new(3);
    let client = world.client();
    client.links[0].set(Fault::refuse());
    let guard = world.acquire(&client, "a", 10 * SECOND);
    client.links[1].set(Fault::refuse());
    drop(guard);
    assert_eq!(world.sim.block_on(client.locks.shutdown(SECOND)).unsettled, 1);
}

#[test]
fn slow_nodes_fail_only_the_first_renewal() {
    let world = World::new(1);
    let client = world.client();
    let guard = world.acquire(&client, "a", 10 * SECOND);
    client.meets_for(Op::Extend, &Fault::delay(Duration::ZERO, SECOND));

    let state = world.within(5 * SECOND, guard.state_changed_from(LockState::Held));
    assert!(matches!(state, LockState::Suspect { .. }), "{state:?}");
    world.sim.advance(3 * SECOND);

    for _ in 0..600 {
        assert_eq!(guard.state(), LockState::Held);
        world.sim.advance(100 * MS);
    }
}
