//! Jobs whose period counts only once they have succeeded.

use futures::FutureExt as _;
use futures::future::join;
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, Lock, LockGuard, PeriodError};

use crate::world::{Client, HOUR, MS, SECOND, World};

fn job(client: &Client) -> Lock {
    client.locks.lock("a").once_per(20 * HOUR).retry_failed()
}

fn start(world: &World, client: &Client) -> LockGuard {
    world.within(SECOND, job(client).acquire()).unwrap()
}

fn is_due(world: &World, name: &str) -> bool {
    world.within(SECOND, world.client().locks.period(name)).unwrap().is_none()
}

/// A job that has lost its lock, although its client reaches the nodes.
fn lost_job(world: &World, client: &Client) -> LockGuard {
    let guard = start(world, client);
    client.meets_for(Op::Extend, &Fault::refuse());
    world.sim.advance(60 * SECOND);
    assert!(!guard.is_valid());
    guard
}

#[test]
fn waiter_takes_over_from_a_dead_host() {
    let world = World::new(3);
    let [dead, second, third] = [(); 3].map(|()| world.client());
    let _running = start(&world, &dead);
    dead.meets(&Fault::drop_request());

    let guard = world.within(15 * SECOND, job(&second).acquire()).unwrap();
    let succeed = async {
        world.sim.sleep(SECOND).await;
        guard.mark_succeeded().await.unwrap();
        guard.finish().await;
    };
    let (skipped, ()) = world.within(5 * SECOND, join(job(&third).acquire(), succeed));
    assert!(matches!(skipped, Err(AcquireError::NotDue(_))), "{skipped:?}");
}

#[test]
fn period_counts_from_the_start_of_the_job() {
    for (work, remaining) in [(SECOND, Some(99)), (60 * SECOND, Some(40)), (200 * SECOND, None)] {
        let world = World::new(3);
        let client = world.client();
        let guard = world.within(SECOND, job(&client).once_per(100 * SECOND + 10 * MS).acquire()).unwrap();
        world.sim.advance(work);
        assert!(is_due(&world, "a"));

        world.within(SECOND, guard.mark_succeeded()).unwrap();
        let period = world.within(SECOND, client.locks.period("a")).unwrap();
        assert_eq!(period.map(|period| period.remaining.as_secs()), remaining);
    }
}

#[test]
fn success_is_recorded_after_a_short_outage() {
    let world = World::new(3);
    let client = world.client();
    let guard = start(&world, &client);
    client.meets(&Fault::refuse());

    let recovery = world.sim.sleep(3 * SECOND).map(|()| client.meets(&Fault::none()));
    world.within(5 * SECOND, join(guard.mark_succeeded(), recovery)).0.unwrap();
    assert!(!is_due(&world, "a"));
}

#[test]
fn success_on_a_minority_is_unknown_within_the_validity_and_can_be_repeated() {
    let world = World::new(3);
    let client = world.client();
    let guard = start(&world, &client);
    client.links[1..].iter().for_each(|link| link.set_for(Op::Release, Fault::refuse()));
    let error = world.within(6 * SECOND, guard.mark_succeeded()).unwrap_err();
    assert!(matches!(error, PeriodError::Unconfirmed { .. }) && guard.is_valid(), "{error}");

    client.meets_for(Op::Release, &Fault::none());
    world.within(SECOND, guard.mark_succeeded()).unwrap();
    world.nodes[0].crash_losing_memory();
    assert!(!is_due(&world, "a"));
}

#[test]
fn success_reaches_a_node_that_was_down_at_the_start() {
    let world = World::new(3);
    let client = world.client();
    client.links[2].set(Fault::refuse());
    let guard = start(&world, &client);
    client.links[2].set(Fault::delay(50 * MS, 50 * MS));
    world.sim.advance(20 * SECOND);

    world.within(SECOND, guard.mark_succeeded()).unwrap();
    world.nodes[..2].iter().for_each(|node| node.crash_losing_memory());
    assert!(!is_due(&world, "a"));
}

#[test]
fn success_after_a_loss_counts_although_a_retry_has_failed() {
    let world = World::new(3);
    let [first, second] = [(); 2].map(|()| world.client());
    let lost = lost_job(&world, &first);
    let retry = start(&world, &second);
    world.within(SECOND, retry.give_back_period()).unwrap();
    world.within(SECOND, retry.finish());

    world.within(SECOND, lost.mark_succeeded()).unwrap();
    assert!(!is_due(&world, "a"));
}

#[test]
fn success_after_a_loss_spares_a_later_period() {
    let world = World::new(3);
    let [first, second] = [(); 2].map(|()| world.client());
    let lost = lost_job(&world, &first);
    let _later = world.within(SECOND, second.locks.lock("a").once_per(HOUR).acquire()).unwrap();

    world.within(SECOND, lost.mark_succeeded()).unwrap();
    world.within(SECOND, lost.give_back_period()).unwrap();
    assert_eq!(world.within(SECOND, second.locks.period("a")).unwrap().unwrap().length, HOUR);
}

#[test]
fn success_after_a_loss_does_not_undo_a_reset() {
    let world = World::new(3);
    let [first, operator] = [(); 2].map(|()| world.client());
    let lost = lost_job(&world, &first);
    assert_eq!(world.within(SECOND, job(&operator).reset_period()).unwrap(), None);

    world.within(SECOND, lost.mark_succeeded()).unwrap();
    assert!(is_due(&world, "a"));
}

#[test]
fn give_back_undoes_only_an_earlier_success() {
    let world = World::new(3);
    let client = world.client();
    let guard = start(&world, &client);
    world.within(SECOND, guard.give_back_period()).unwrap();
    world.within(SECOND, guard.held().mark_succeeded()).unwrap();
    assert!(!is_due(&world, "a"));

    world.within(SECOND, guard.give_back_period()).unwrap();
    world.within(SECOND, guard.mark_succeeded()).unwrap();
    assert!(is_due(&world, "a"));
}

#[test]
fn success_sends_nothing_without_both_options() {
    let world = World::new(3);
    let client = world.client();
    for lock in [client.locks.lock("a").retry_failed(), client.locks.lock("b").once_per(HOUR)] {
        let guard = world.within(SECOND, lock.acquire()).unwrap();
        world.sim.advance(10 * MS);
        let requests = client.requests();
        world.within(SECOND, guard.mark_succeeded()).unwrap();
        assert_eq!(client.requests(), requests);
    }
    assert!(is_due(&world, "a") && !is_due(&world, "b"));
}

#[test]
fn each_of_several_guards_marks_its_own_success() {
    let world = World::new(3);
    let locks = world.client().locks;
    let [c, b, a] = ["c", "b", "a"].map(|name| locks.lock(name).once_per(HOUR));
    let guards = world.within(SECOND, Lock::acquire_each([c.retry_failed(), b, a.retry_failed()])).unwrap();
    assert_eq!(["a", "b", "c"].map(|name| is_due(&world, name)), [true, false, true]);

    world.within(SECOND, guards[0].mark_succeeded()).unwrap();
    assert_eq!(["a", "b", "c"].map(|name| is_due(&world, name)), [true, false, false]);
}

#[test]
fn duplicate_is_retried_unless_one_request_forbids_a_second_start() {
    let world = World::new(3);
    let locks = world.client().locks;
    let plain = |name| locks.lock(name);
    let once = |name| plain(name).once_per(HOUR);
    let retried = |name| once(name).retry_failed();

    let all = [plain("a"), retried("a"), retried("b"), once("b"), plain("c").retry_failed(), once("c")];
    let _guards = world.within(SECOND, Lock::acquire_all(all)).unwrap();
    assert_eq!(["a", "b", "c"].map(|name| is_due(&world, name)), [true, false, false]);
}

#[test]
fn retry_waits_for_the_minimum_hold_time() {
    let world = World::new(3);
    let [first, second] = [(); 2].map(|()| world.client());
    let started = world.sim.now();
    drop(world.within(SECOND, job(&first).hold_at_least(20 * SECOND).acquire()).unwrap());

    let _retry = world.within(31 * SECOND, job(&second).acquire()).unwrap();
    assert!(world.since(started) >= 20 * SECOND);
}
