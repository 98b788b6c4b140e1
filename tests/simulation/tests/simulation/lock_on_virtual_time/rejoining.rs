//! The limits of a return to the wait queue. The simulation's plan `waiters` checks the return
//! itself.

use std::pin::pin;

use futures::future::join_all;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};

use crate::world::{Client, MS, SECOND, World};

fn waiters(world: &World) -> Option<usize> {
    world.within(MS, world.client().locks.look("a")).unwrap().waiters()
}

#[test]
fn waiter_rejoins_within_a_poll_after_a_closed_connection() {
    let world = World::new(3);
    let _held = world.acquire(&world.client(), "a", 10 * SECOND);
    let client = world.client();
    let mut waiting = pin!(client.locks.lock("a").acquire());
    world.run_for(100 * MS, &mut waiting);

    client.links.iter().for_each(|link| link.break_connection());
    world.run_for(20 * MS, &mut waiting);
    assert_eq!(client.arrivals(Op::Release).len(), 3, "the waiter has not left the queue");
    assert_eq!(waiters(&world), Some(1));
}

#[test]
fn waiter_stays_out_while_a_majority_rejects_its_rounds() {
    let world = World::new(3);
    let _held = world.acquire(&world.client(), "a", 10 * SECOND);
    let client = world.client();

    // The last reply comes after the round is decided, so the waiter does not take the failure for
    // an outage.
    let full = Fault::fail(NodeErrorKind::NotReady, Effect::None);
    client.links[1].set_for(Op::Acquire, full.clone());
    client.links[2].set_for(Op::Acquire, full.with_delay(MS, MS));

    let mut waiting = pin!(client.locks.lock("a").acquire());
    world.run_for(30 * SECOND, &mut waiting);
    assert!(client.arrivals(Op::Acquire).len() <= 3 * 6);
    assert_eq!(waiters(&world), Some(0));

    client.meets(&Fault::none());
    world.run_for(12 * SECOND, &mut waiting);
    assert_eq!(waiters(&world), Some(1));
}

#[test]
fn callers_with_retries_regain_the_rank_of_the_first() {
    let world = World::new(3);
    (0..3).for_each(|node| world.occupy(node, 2 * SECOND));
    let service = world.client();
    let other = world.client();
    let token = async |(client, arrival): (&Client, u32)| {
        world.sim.sleep(arrival * MS).await;
        client.locks.lock("a").retries(1_000).acquire().await.unwrap().fencing_token()
    };
    let mut calls = join_all([(&service, 0), (&other, 100), (&service, 200)].map(&token));
    world.run_for(300 * MS, &mut calls);

    service.meets_for(Op::Watch, &Fault::refuse());
    world.run_for(300 * MS, &mut calls);
    service.meets(&Fault::none());

    let tokens = world.within(2 * SECOND, calls);
    assert!(tokens[0].min(tokens[2]) < tokens[1], "{tokens:?}");
}
