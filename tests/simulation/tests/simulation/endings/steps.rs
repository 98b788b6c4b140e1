//! Crosses the ways to end a step with every kind of holder.

use std::time::Duration;

use redlock::testing::faulty::{Fault, Op};
use redlock::{Instant, LockState, LostReason, StepError};

use super::holders::{Holder, Kind, PLAIN};
use super::{NAME, TTL, check_rival_of, stand_still};
use crate::world::{MS, SECOND, World};

const LONGEST: Duration = Duration::from_secs(4);

fn check_rival(tolerance: Duration, script: impl Fn(&World, &mut Holder<'_>) -> Instant) {
    check_rival_of(|_| true, PLAIN, tolerance, script);
}

#[test]
fn step_keeps_the_lock_for_as_long_as_it_lives() {
    check_rival(50 * MS, |world, holder| {
        let step = holder.held.step(LONGEST).unwrap();
        holder.finish();
        world.sim.advance(2 * TTL);
        assert_eq!(holder.held.step(LONGEST).unwrap_err(), StepError::StopRequested);

        step.done();
        world.sim.now()
    });
}

#[test]
fn abandoned_step_keeps_the_lock_for_its_time() {
    check_rival(50 * MS, |world, holder| {
        let step = holder.held.step(LONGEST).unwrap();
        world.sim.advance(LONGEST);
        drop(step);
        let due = world.sim.now() + LONGEST;

        holder.finish();
        world.sim.advance(MS);
        assert_eq!(holder.held.state(), LockState::Released);
        assert_eq!(holder.held.kept_until(), Some(due));
        due
    });
}

#[test]
fn latest_deadline_of_several_abandoned_steps_applies() {
    check_rival(50 * MS, |world, holder| {
        let [long, short, done] =
            [LONGEST, SECOND, LONGEST].map(|longest| holder.held.step(longest).unwrap());
        holder.drop_it();
        world.sim.advance(MS);

        drop(long);
        let due = world.sim.now() + LONGEST;
        world.sim.advance(SECOND);
        drop(short);
        done.done();
        due
    });
}

#[test]
fn step_that_was_abandoned_long_ago_delays_nothing() {
    check_rival(50 * MS, |world, holder| {
        drop(holder.held.step(LONGEST));
        world.sim.advance(LONGEST);
        holder.finish();
        world.sim.now()
    });
}

#[test]
fn abandoned_step_is_renewed_once_an_outage_has_ended() {
    check_rival(50 * MS, |world, holder| {
        let step = holder.held.step(TTL / 2).unwrap();
        holder.client.meets_for(Op::Extend, &Fault::refuse());
        world.sim.advance(holder.held.remaining() - 3 * SECOND);

        drop(step);
        let due = world.sim.now() + TTL / 2;
        holder.finish();
        holder.client.meets_for(Op::Extend, &Fault::none());
        due
    });
}

#[test]
fn last_step_before_an_outage_has_its_stated_time() {
    check_rival(SECOND, |world, holder| {
        holder.client.meets_for(Op::Extend, &Fault::refuse());

        let mut step = holder.held.step(LONGEST).unwrap();
        let mut due = world.sim.now() + LONGEST;
        loop {
            world.sim.advance(10 * MS);
            let Ok(next) = holder.held.step(LONGEST) else { break };
            std::mem::replace(&mut step, next).done();
            due = world.sim.now() + LONGEST;
        }
        assert_eq!(holder.held.step(LONGEST).unwrap_err(), StepError::Expiring);

        drop(step);
        holder.finish();
        due
    });
}

#[test]
fn no_step_of_half_the_ttl_is_refused_on_healthy_nodes() {
    for kind in Kind::ALL {
        let world = World::new(3);
        let client = world.client();
        let holder = Holder::start(&world, &client, kind, PLAIN);

        for _ in 0..300 {
            holder.held.step(TTL / 2).unwrap().done();
            world.sim.advance(50 * MS);
        }
        assert!(matches!(holder.held.step(TTL / 2 + MS), Err(StepError::TooLong { .. })), "{kind:?}");
    }
}

#[test]
fn sudden_loss_does_not_release_an_abandoned_step() {
    let world = World::fresh(3);
    let client = world.start(world.equal_links(0), |builder| builder.init());
    let guard = world.acquire(&client, NAME, TTL);
    let step = guard.step(LONGEST).unwrap();

    stand_still(&world, &client, &guard);
    assert_eq!(world.within(TTL, guard.lost()), Some(LostReason::ClockMoved));
    assert_eq!(guard.step(LONGEST).unwrap_err(), StepError::Lost(LostReason::ClockMoved));

    drop(step);
    assert!(world.within(MS, guard.release()).is_err());
    world.sim.advance(LONGEST - 10 * MS);
    assert_eq!(world.holders(NAME), 3);
    world.sim.advance(20 * MS);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn outage_after_the_hold_does_not_add_the_takeover_delay() {
    let world = World::new(3);
    let client = world.client_with(|builder| builder.takeover_delay(TTL));
    let guard = world.acquire(&client, NAME, TTL);

    drop(guard.step(LONGEST));
    drop(guard);
    client.meets_for(Op::Extend, &Fault::drop_reply());

    world.sim.advance(LONGEST + MS);
    assert!(!client.arrivals(Op::Extend).is_empty());
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn abandoned_step_prevents_a_handoff() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, NAME, TTL);
    let next = client.env.run(client.locks.lock(NAME).acquire());
    world.sim.advance(MS);

    drop(guard.step(LONGEST));
    drop(guard);
    let dropped = world.sim.now();

    world.within(TTL, next).unwrap().unwrap().step(LONGEST).unwrap().done();
    assert!((LONGEST..LONGEST + 50 * MS).contains(&world.since(dropped)));
}

#[test]
fn worker_that_abandons_its_step_makes_way_without_a_wait_queue() {
    for offset in 0..10 {
        let world = World::new(3);
        let [client, other] =
            [(); 2].map(|()| world.start(world.equal_links(1), |builder| builder.wait_queue(false).build()));
        let guard = world.acquire(&client, NAME, TTL);
        let rival = other.env.run(other.locks.lock(NAME).acquire());
        world.sim.advance(SECOND + offset * 7 * MS);

        drop(guard.step(LONGEST));
        drop(guard);
        let _retry = client.env.run(client.locks.lock(NAME).acquire());

        world.within(LONGEST + SECOND, rival).unwrap().unwrap().step(LONGEST).unwrap().done();
    }
}

#[test]
fn abandoned_step_of_a_permit_leaves_a_gap_for_callers_that_do_not_queue() {
    let world = World::new(3);
    let [client, other] = [(); 2].map(|()| world.client());
    let permit = world.within(SECOND, client.locks.semaphore(NAME, 1).acquire()).unwrap();

    drop(permit.step(LONGEST));
    drop(permit);
    let _retry = client.env.run(client.locks.semaphore(NAME, 1).acquire());

    world.sim.advance(LONGEST + 10 * MS);
    assert!(world.within(SECOND, other.locks.semaphore(NAME, 1).try_acquire()).unwrap().is_some());
}

#[test]
fn delayed_release_outlives_its_client() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, NAME, TTL);

    drop(guard.step(LONGEST));
    drop((guard, client.locks));

    world.sim.advance(LONGEST - MS);
    assert_eq!(world.holders(NAME), 3);
    world.sim.advance(10 * MS);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn shutdown_waits_for_a_delayed_release() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, NAME, TTL);
    drop(guard.step(LONGEST));
    drop(guard);

    let counts = |timeout| {
        let report = world.within(TTL, client.locks.shutdown(timeout));
        (report.open_guards, report.unsettled, report.unprotected_work)
    };
    assert_eq!(counts(SECOND), (0, 1, 0));
    assert_eq!(counts(TTL), (0, 0, 0));
    assert_eq!(world.holders(NAME), 0);
}
