//! Long keys whose release a node has missed.

use futures::future::try_join;
use redlock::testing::faulty::{Fault, Op};
use redlock::{Lock, LockGuard};

use crate::world::{Client, HOUR, MS, SECOND, World};

/// Ends a hold while this node gets no releases from its client, and shuts the client down.
fn miss_release(world: &World, client: &Client, guard: LockGuard, node: usize) {
    world.sim.advance(10 * MS);
    client.links[node].set_for(Op::Release, Fault::refuse());
    world.within(10 * SECOND, guard.finish());
    assert_eq!(world.within(2 * SECOND, client.locks.shutdown(SECOND)).stray_keys, 1);
}

fn after_long_step(world: &World, lock: Lock) -> LockGuard {
    let guard = world.within(SECOND, lock.acquire()).unwrap();
    world.within(SECOND, guard.long_step(HOUR)).unwrap().done();
    guard
}

fn leave_step(world: &World, node: usize) {
    let client = world.client();
    miss_release(world, &client, after_long_step(world, client.locks.lock("a")), node);
}

fn leave_delay(world: &World, node: usize) {
    let client = world.client();
    let guard = world.within(SECOND, client.locks.lock("a").takeover_delay(HOUR).acquire()).unwrap();
    miss_release(world, &client, guard, node);
}

/// Tries the lock once with a new client, as a cron job does. Returns whether it has run.
fn run_job(world: &World) -> bool {
    let client = world.client();
    let has_run = world.within(SECOND, client.locks.lock("a").try_acquire()).unwrap().is_some();
    assert_eq!(world.within(SECOND, client.locks.shutdown(SECOND)).stray_keys, 0);
    has_run
}

#[test]
fn next_job_removes_the_key_of_a_long_step() {
    let world = World::new(3);
    leave_step(&world, 0);
    assert_eq!(world.holders("a"), 1);

    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn key_of_a_takeover_delay_stays_until_its_round_must_have_ended() {
    let world = World::new(3);
    leave_delay(&world, 0);
    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 1);

    world.sim.advance(15 * SECOND);
    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn waiter_gets_a_lock_or_permit_that_two_stray_keys_block() {
    let world = World::new(3);
    for node in [0, 1] {
        leave_delay(&world, node);
        let client = world.client();
        let permit = world.within(SECOND, client.locks.semaphore("s", 1).takeover_delay(HOUR).acquire());
        miss_release(&world, &client, permit.unwrap().into_guard(), node);
    }
    assert_eq!(world.holders("a"), 2);

    let lock = world.client().locks.lock("a").wait_at_most(HOUR);
    let semaphore = world.client().locks.semaphore("s", 1).wait_at_most(HOUR);
    drop(world.within(15 * SECOND, try_join(lock.acquire(), semaphore.acquire())).unwrap());
}

#[test]
fn job_that_tries_once_runs_although_two_old_stray_keys_block_its_lock() {
    let world = World::new(3);
    leave_delay(&world, 0);
    leave_delay(&world, 1);

    world.sim.advance(60 * SECOND);
    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn next_job_removes_a_tombstone_that_a_forced_revocation_has_missed() {
    let world = World::new(3);
    let [holder, operator] = [(); 2].map(|()| world.client());
    after_long_step(&world, holder.locks.lock("a")).let_expire();
    operator.links[0].set_for(Op::Release, Fault::refuse());
    world.within(HOUR, operator.locks.force_revoke("a")).unwrap();
    assert_eq!(world.holders("a"), 1);

    world.sim.advance(10 * SECOND);
    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn writer_removes_the_entry_of_a_reader() {
    let world = World::new(3);
    let client = world.client();
    miss_release(&world, &client, after_long_step(&world, client.locks.lock("a").shared()), 0);

    assert!(run_job(&world));
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn keys_of_a_dead_holder_stay_while_its_other_node_is_silent() {
    let world = World::new(3);
    let [holder, waiter] = [(); 2].map(|()| world.client());
    holder.links[2].set(Fault::refuse());
    after_long_step(&world, holder.locks.lock("a")).let_expire();

    waiter.links[1].set(Fault::drop_reply());
    assert!(world.within(HOUR, waiter.locks.lock("a").wait_at_most(120 * SECOND).acquire()).is_err());
    assert_eq!(world.holders("a"), 2);
}

#[test]
fn ordinary_locks_and_live_long_ones_cost_no_inspection() {
    let world = World::new(3);
    let [holder, rival] = [(); 2].map(|()| world.client());
    world.occupy(0, 30 * SECOND);
    drop(world.acquire(&holder, "a", SECOND));

    let _guard = after_long_step(&world, holder.locks.lock("b"));
    assert!(world.within(SECOND, rival.locks.lock("b").try_acquire()).unwrap().is_none());
    world.sim.advance(SECOND);
    assert!(holder.arrivals(Op::Inspect).is_empty() && rival.arrivals(Op::Inspect).is_empty());
}

#[test]
fn release_of_a_long_key_waits_for_the_slowest_node() {
    let world = World::new(3);
    let client = world.start(world.links(&[1, 1, 10]), |builder| builder.build());
    let guard = after_long_step(&world, client.locks.lock("a"));
    world.sim.advance(100 * MS);

    world.within(SECOND, guard.release()).unwrap();
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn inspector_names_a_stray_key_and_the_check_before_a_restart_removes_it() {
    let world = World::new(3);
    leave_step(&world, 1);

    let inspector = world.sim.block_on(world.near().inspector()).unwrap();
    let found = world.within(2 * SECOND, inspector.stray_keys()).unwrap();
    assert_eq!(found, [(redlock::LockName::new("a").unwrap(), "node-1".into())]);
    assert_eq!(world.holders("a"), 1);

    assert_eq!(world.within(2 * SECOND, world.client().locks.lock_without_spare_node()).unwrap(), None);
    assert_eq!(world.holders("a"), 0);
}
