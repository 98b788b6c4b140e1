//! The blocking facade, end to end, without any runtime.

use std::thread;
use std::time::Duration;

use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, LockState, StopReason, blocking};
use redlock_testkit::support::{LIMIT, assert_no_key_is_left, builder, patient};

#[test]
fn a_lock_is_acquired_extended_and_released_by_blocking_calls() {
    let fleet = RedisFleet::start(5).unwrap();
    let (locks, other) =
        (builder(&fleet).build_blocking().unwrap(), builder(&fleet).build_blocking().unwrap());
    let guard = locks.lock("a").ttl(Duration::from_secs(60)).wait_at_most(LIMIT).acquire().unwrap();
    assert_eq!(guard.state(), LockState::Held);
    let before = guard.valid_until();
    assert!(guard.extend().unwrap() > before);
    assert!(other.lock("a").try_acquire().unwrap().is_none());
    let error = other.lock("a").retries(1).acquire().unwrap_err();
    assert!(matches!(error, AcquireError::Busy { attempts: 2, .. }), "{error}");

    let waiter = thread::spawn(move || other.lock("a").acquire().map(drop));
    guard.release().unwrap();
    waiter.join().unwrap().unwrap();
    assert_no_key_is_left(&fleet);

    drop(locks.lock("a").try_acquire().unwrap().unwrap());
    assert_no_key_is_left(&fleet);
    let report = locks.shutdown(LIMIT);
    assert_eq!((report.open_guards, report.unsettled), (0, 0));
    assert!(matches!(locks.lock("a").acquire(), Err(AcquireError::ShutDown)));
}

#[test]
fn several_locks_are_acquired_by_blocking_calls() {
    let locks = patient().memory().build_blocking().unwrap();
    let lock = |name: &str| locks.lock(name);
    let [from, to] = blocking::Lock::acquire_each([lock("account:9"), lock("account:10")]).unwrap();
    assert_eq!([from.name().as_bytes(), to.name().as_bytes()], [&b"account:9"[..], b"account:10"]);
    drop((from, to));
    let guards = blocking::Lock::acquire_all(["b", "a"].map(lock)).unwrap();
    assert_eq!(guards.iter().map(|guard| guard.name().to_string()).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn an_election_is_held_by_blocking_calls() {
    let fleet = RedisFleet::start(3).unwrap();
    let (first, second) =
        (builder(&fleet).build_blocking().unwrap(), builder(&fleet).build_blocking().unwrap());
    let (first, second) = (first.election("chief"), second.election("chief"));

    let mut leadership = first.campaign().unwrap();
    assert!(leadership.is_valid());
    leadership.proclaim("http://first").unwrap();
    assert!(second.try_campaign().unwrap().is_none());
    assert_eq!(&*second.leader().unwrap().unwrap().value, "http://first");

    let next = thread::spawn(move || second.campaign().unwrap().epoch());
    first.as_async().set_eligible(false);
    assert_eq!(leadership.wait_stop_requested(), StopReason::Ineligible);
    leadership.resign().unwrap();
    assert!(next.join().unwrap() > leadership.epoch());
}
