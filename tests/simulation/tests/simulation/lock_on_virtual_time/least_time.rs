//! Minimum hold times, which keep others out even after an early release.

use std::time::Duration;

use redlock::testing::faulty::Op;
use redlock::{AcquireError, LockState, LocksBuilder};

use crate::world::{MS, SECOND, World};

#[test]
fn job_started_on_three_machines_runs_once() {
    let world = World::new(5);
    let hosts = [(); 3].map(|()| world.client());

    let mut runs = 0;
    for host in &hosts {
        let job = host.locks.lock("nightly").hold_at_least(30 * SECOND);
        if let Some(guard) = world.within(SECOND, job.try_acquire()).unwrap() {
            world.sim.advance(50 * MS);
            let before = world.sim.now();
            world.within(MS, guard.release()).unwrap();
            assert_eq!(world.sim.now(), before, "no node is asked");
            runs += 1;
        }
        world.sim.advance(5 * SECOND);
    }

    assert_eq!(runs, 1);
    assert!(hosts.iter().all(|host| host.arrivals(Op::Release).is_empty()));

    let again = |host: usize| {
        let job = hosts[host].locks.lock("nightly").hold_at_least(30 * SECOND);
        world.within(SECOND, job.try_acquire()).unwrap()
    };
    world.sim.advance(14 * SECOND);
    assert!(again(1).is_none(), "29 s after the start");
    world.sim.advance(SECOND + 100 * MS);
    assert!(again(1).is_some(), "the next night");
}

#[test]
fn minimum_hold_time_survives_a_drop_and_blocks_local_waiters() {
    let world = World::new(3);
    let client = world.client();
    let started = world.sim.now();
    let lock = client.locks.lock("a").ttl(SECOND).hold_at_least(10 * SECOND);
    drop(world.within(SECOND, lock.acquire()).unwrap());
    let next = world.within(20 * SECOND, lock.acquire()).unwrap();
    assert!(world.since(started) >= 10 * SECOND);
    // Work that takes longer than the minimum hold time is renewed, and released at its end.
    world.sim.advance(25 * SECOND);
    assert_eq!(next.state(), LockState::Held);
    world.within(SECOND, next.release()).unwrap();
    drop(world.within(SECOND, lock.acquire()).unwrap());
}

#[test]
fn minimum_hold_time_above_max_ttl_is_refused() {
    let world = World::new(3);
    let client = world.client_with(|builder: LocksBuilder| builder.max_ttl(60 * SECOND));
    let asks = |time: Duration| {
        let lock = client.locks.lock("a").hold_at_least(time);
        world.within(SECOND, lock.try_acquire())
    };
    let refused = asks(61 * SECOND).unwrap_err();
    assert!(matches!(refused, AcquireError::LeastTimeAboveMax { .. }), "{refused}");
    assert!(refused.to_string().contains("redlock init --max-ttl"), "{refused}");
    assert!(asks(60 * SECOND).unwrap().is_some());
}
