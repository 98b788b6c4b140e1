//! The wait queue on the nodes: first come, first served.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::{join, join_all, select};
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};

use crate::world::{Client, HOUR, MS, SECOND, World};

/// Clients whose distances to the nodes differ, and vary with each request.
fn clients(world: &World, count: u32) -> Vec<Client> {
    let client = |index: u32| {
        let client = world.client();
        let delay = || Duration::ZERO..(1 + index % 3) * MS;
        client.meets(&Fault::delay(delay(), delay()));
        client
    };
    (0..count).map(client).collect()
}

/// Lets the clients arrive 10 ms apart while `held` blocks them. Returns the order in which they
/// are served.
fn served<G>(
    world: &World,
    clients: &[Client],
    held: impl Sized,
    acquire: impl AsyncFn(&Client) -> G,
) -> Vec<usize> {
    let order = RefCell::new(Vec::new());
    let turn = async |(index, client): (usize, _)| {
        world.sim.sleep(index as u32 * 10 * MS).await;
        let _guard = acquire(client).await;
        order.borrow_mut().push(index);
        world.sim.sleep(MS).await;
    };
    let release = world.after(clients.len() as u32 * 10 * MS, || drop(held));
    world.within(
        clients.len() as u32 * 50 * MS,
        join(join_all(clients.iter().enumerate().map(turn)), release),
    );
    order.into_inner()
}

#[test]
fn clients_get_a_lock_in_the_order_of_arrival() {
    let world = World::new(5);
    let clients = clients(&world, 30);
    let held = world.acquire(&world.client(), "a", 10 * SECOND);
    let order =
        served(&world, &clients, held, async |client| client.locks.lock("a").acquire().await.unwrap());
    assert!(order.is_sorted(), "{order:?}");
    let rounds = clients.iter().map(|client| client.arrivals(Op::Acquire).len() / 5).max();
    assert!(rounds <= Some(4), "{rounds:?}");
}

#[test]
fn clients_get_permits_in_the_order_of_arrival() {
    let world = World::new(3);
    let acquire = async |client: &Client| client.locks.semaphore("a", 3).acquire().await.unwrap();
    let holder = world.client();
    let held = [(); 3].map(|()| world.within(SECOND, acquire(&holder)));
    let order = served(&world, &clients(&world, 20), held, acquire);
    assert!(order.is_sorted(), "{order:?}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn order_and_cost_hold_behind_a_full_queue() {
    let world = World::new(3);
    let (clients, held) = (clients(&world, 300), world.acquire(&world.client(), "a", 10 * SECOND));
    let released = world.sim.now().saturating_add(3 * SECOND);
    let order =
        served(&world, &clients, held, async |client| client.locks.lock("a").acquire().await.unwrap());
    assert!(order.is_sorted(), "{order:?}");
    assert!(world.since(released) < 300 * 8 * MS, "the lock was idle: {:?}", world.since(released));
    let rounds = clients.iter().flat_map(|client| client.arrivals(Op::Acquire)).filter(|&at| at >= released);
    let rounds = rounds.count() / 3;
    assert!(rounds < 3 * 300, "{rounds} rounds");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn a_waiter_behind_a_full_queue_rarely_asks() {
    let world = World::new(3);
    let (clients, _held) = (clients(&world, 65), world.acquire(&world.client(), "a", 10 * SECOND));
    let wait = async |(index, client): (u32, &Client)| {
        world.sim.sleep(index * 10 * MS).await;
        client.locks.lock("a").acquire().await
    };
    world.within(HOUR, select(join_all((0..).zip(&clients).map(wait)), world.sim.sleep(20 * SECOND)));
    let [rounds, watches] = [Op::Acquire, Op::Watch].map(|op| clients[64].arrivals(op).len() / 3);
    assert!(rounds <= 11 && watches == 1, "{rounds} rounds, {watches} watches");
}

#[test]
fn a_waiter_behind_a_full_queue_of_dead_ones_is_served() {
    let world = World::new(3);
    let _dead = stalled_waiters(&world, 200);
    assert!(world.within(6 * SECOND, world.client().locks.lock("a").acquire()).is_ok());
}

#[test]
fn a_release_also_leaves_the_queue() {
    let world = World::new(3);
    (0..3).for_each(|node| world.occupy(node, 10 * MS));
    let client = world.client();
    world.within(MS, world.acquire(&client, "a", 10 * SECOND).release()).unwrap();
    assert!(world.within(MS, world.client().locks.lock("a").acquire()).is_ok());
    assert_eq!(client.arrivals(Op::Release).len(), 3);
}

#[test]
fn a_holder_whose_release_was_lost_still_leaves_the_queue() {
    let world = World::new(1);
    world.occupy(0, 10 * MS);
    let client = world.client_with(|builder| builder.node_timeout(20 * MS));
    let guard = world.acquire(&client, "a", 10 * SECOND);
    client.meets(&Fault::drop_request());
    drop(guard);
    world.sim.advance(MS);
    client.meets(&Fault::delay(MS, MS));
    assert!(world.within(200 * MS, world.client().locks.lock("a").acquire()).is_ok());
}

#[test]
fn a_looping_holder_does_not_starve_a_distant_waiter() {
    let world = World::new(3);
    let (near, far) = (world.client(), world.client());
    far.meets(&Fault::delay(20 * MS, 20 * MS));
    let looping = Box::pin(async {
        loop {
            let _guard = near.locks.lock("a").acquire().await.unwrap();
            world.sim.sleep(3 * MS).await;
        }
    });
    let waiting = Box::pin(async { drop(far.locks.lock("a").acquire().await.unwrap()) });
    world.within(200 * MS, select(looping, waiting));
}

/// Puts clients into the queue of a lock that is then released. Their futures are not polled again.
fn stalled_waiters(world: &World, count: u32) -> impl Sized {
    let _held = world.acquire(&world.client(), "a", 10 * SECOND);
    let mut waiters = join_all(clients(world, count).iter().map(|client| client.locks.lock("a").acquire()));
    world.run_for(20 * MS, &mut waiters);
    let view = world.within(MS, world.client().locks.look("a")).unwrap();
    assert_eq!(view.waiters(), Some(count.min(64) as usize));
    waiters
}

#[test]
fn any_number_of_dead_waiters_costs_two_seconds() {
    let world = World::new(3);
    let _dead = stalled_waiters(&world, 50);
    let lock = world.client().locks.lock("a");
    let error = world.within(SECOND, lock.clone().wait_at_most(10 * MS).acquire()).unwrap_err();
    assert!(error.to_string().contains("earlier waiters were first in the queue"), "{error}");
    assert!(world.within(2 * SECOND, lock.acquire()).is_ok());
}

#[test]
fn a_cancelled_waiter_holds_up_nobody() {
    let world = World::new(3);
    drop(stalled_waiters(&world, 3));
    assert!(world.within(10 * MS, world.client().locks.lock("a").acquire()).is_ok());
}

#[test]
fn waiter_repeats_a_leave_that_has_failed() {
    let world = World::new(1);
    world.occupy(0, 100 * MS);
    let client = world.client();
    let mut waiting = Box::pin(client.locks.lock("a").acquire());
    world.run_for(50 * MS, &mut waiting);

    client.links[0].next(Op::Release, Fault::fail(NodeErrorKind::Disconnected, Effect::Unknown));
    drop(waiting);
    assert!(world.within(200 * MS, world.client().locks.lock("a").acquire()).is_ok());
}

#[test]
fn free_lock_sends_no_leave_to_a_hung_node() {
    let world = World::new(3);
    let client = world.client();
    client.links[2].hang();

    let guard = world.acquire(&client, "a", 10 * SECOND);
    world.within(MS, guard.release()).unwrap();

    // A leave would follow the timeout of the acquire, and take another 500 ms.
    world.within(700 * MS, client.locks.shutdown(10 * SECOND));
}

#[test]
fn a_try_gets_a_free_lock_whatever_the_queue() {
    let world = World::new(3);
    let _dead = stalled_waiters(&world, 1);
    world.sim.advance(MS);
    assert!(world.within(MS, world.client().locks.lock("a").try_acquire()).unwrap().is_some());
}

#[test]
fn task_keeps_its_rank_when_an_earlier_one_cancels() {
    let world = World::new(3);
    (0..3).for_each(|node| world.occupy(node, SECOND));
    let (service, other) = (world.client(), world.client());
    let token = async |(client, arrival, limit): (&Client, u32, u32)| {
        world.sim.sleep(arrival * MS).await;
        client.locks.lock("a").wait_at_most(limit * MS).acquire().await.ok()?.fencing_token()
    };
    let tasks = [(&service, 0, 700), (&service, 200, 5_000), (&other, 400, 5_000)];
    let tokens = world.within(2 * SECOND, join_all(tasks.map(&token)));
    assert!(matches!(tokens[..], [None, Some(second), Some(third)] if second < third), "{tokens:?}");
}

#[test]
fn last_retry_gets_a_free_lock_behind_a_dead_waiter() {
    let world = World::new(3);
    let _dead = stalled_waiters(&world, 1);
    assert!(world.within(80 * MS, world.client().locks.lock("a").retries(3).acquire()).is_ok());
}

#[test]
fn caller_with_slow_retries_takes_its_turn_at_once() {
    let world = World::new(3);
    let held = world.acquire(&world.client(), "a", 30 * SECOND);
    let client = world.client_with(|builder| builder.acquire_interval(HOUR));
    let mut waiting = Box::pin(client.locks.lock("a").retries(1).acquire());
    world.run_for(MS, &mut waiting);

    drop(held);
    assert!(world.within(MS, waiting).is_ok());
}

#[test]
fn callers_with_retries_share_one_entry_until_they_end() {
    for shuts_down in [false, true] {
        let world = World::new(3);
        (0..3).for_each(|node| world.occupy(node, SECOND));
        let locks = world.client().locks;
        let waiters = || world.within(MS, locks.look("a")).unwrap().waiters();

        let mut calls = join_all((0..10).map(|_| locks.lock("a").retries(10).acquire()));
        world.run_for(MS, &mut calls);
        assert_eq!(waiters(), Some(1));

        if shuts_down {
            world.within(MS, locks.shutdown(SECOND));
        } else {
            assert!(world.within(SECOND, calls).iter().all(Result::is_err));
        }
        assert_eq!(waiters(), Some(0));
    }
}

#[test]
fn overlapping_writers_with_retries_starve_no_reader() {
    let world = World::new(3);
    let [holder, writers, reader] = [(); 3].map(|()| world.client().locks);
    let _held = world.within(MS, holder.lock("a").shared().acquire()).unwrap();

    let write = async |index: u32| {
        world.sim.sleep(index * 30 * MS).await;
        assert!(writers.lock("a").retries(10).acquire().await.is_err());
    };
    let read = async {
        world.sim.sleep(100 * MS).await;
        reader.lock("a").shared().wait_at_most(SECOND).acquire().await
    };

    let (_, read) = world.within(HOUR, join(join_all((0..60).map(write)), read));
    drop(read.unwrap());
}

#[test]
fn later_writer_passes_no_reader_with_retries() {
    let world = World::new(3);
    let clients = clients(&world, 2);
    let held = world.acquire(&world.client(), "a", 10 * SECOND);

    let reads = join_all((0..12).map(|_| clients[0].locks.lock("a").shared().retries(20).acquire()));
    let write = async {
        world.sim.sleep(20 * MS).await;
        clients[1].locks.lock("a").wait_at_most(SECOND).acquire().await.map(drop)
    };
    let release = world.after(40 * MS, || drop(held));

    let (reads, _) = world.within(HOUR, join(reads, join(write, release)));
    assert!(reads.iter().all(Result::is_ok), "{reads:?}");
}
