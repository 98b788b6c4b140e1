//! What a long step asks of the nodes before it begins.

use futures::future::join_all;
use redlock::StepError;
use redlock::testing::faulty::{Fault, Op};

use crate::world::{HOUR, MS, SECOND, World};

#[test]
fn steps_that_arrive_together_share_one_round() {
    let world = World::new(3);
    let client = world.distant_client(1);
    let guard = world.acquire(&client, "a", 10 * SECOND);

    let steps =
        world.within(10 * MS, join_all((1..=4_000).map(|extra| guard.long_step(HOUR + extra * SECOND))));

    steps.into_iter().for_each(|step| step.unwrap().done());
    assert_eq!(client.arrivals(Op::Extend).len(), 3);
}

#[test]
fn loop_of_steps_needs_a_round_only_when_the_cover_runs_out() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", 10 * SECOND);

    for _ in 0..1_000 {
        world.within(MS, guard.long_step(HOUR)).unwrap().done();
        world.sim.advance(4 * MS);
    }
    assert_eq!(client.arrivals(Op::Extend).len(), 2 * 3);
}

#[test]
fn step_gives_up_when_the_work_is_asked_to_stop() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", 10 * SECOND);
    client.meets(&Fault::drop_request());

    assert_eq!(world.within(10 * SECOND, guard.long_step(HOUR)).unwrap_err(), StepError::Expiring);
    assert_eq!(guard.remaining(), 2_500 * MS);
}

#[test]
fn step_that_never_began_keeps_nobody_out_for_its_time() {
    let world = World::new(3);
    let client = world.client();
    let lock = client.locks.lock("a").takeover_delay(5 * SECOND);
    let guard = world.within(SECOND, lock.acquire()).unwrap();

    // The nodes prolong the keys, but the holder never learns that.
    client.meets_for(Op::Extend, &Fault::drop_reply());
    assert!(world.within(10 * SECOND, guard.long_step(HOUR)).is_err());
    let valid_until = guard.valid_until();
    drop(guard);

    let rival = world.within(20 * SECOND, world.client().locks.lock("a").acquire()).unwrap();
    assert!(rival.acquired_at() >= valid_until + 5 * SECOND);
}
