//! Clients that try a free lock at the same instant.

use futures::future::join_all;
use redlock::testing::faulty::{Fault, Op};

use crate::world::{Client, HOUR, MS, SECOND, World};

/// Clients that are each near one node, and 10 ms from the others. The last node may have a fault.
fn zones(world: &World, clients: usize, last_node: Option<&Fault>) -> Vec<Client> {
    let client = |index: usize| {
        let client = world.distant_client(10);
        client.links[index % world.nodes.len()].set(Fault::delay(MS / 10, MS / 10));
        if let Some(fault) = last_node {
            client.links.last().unwrap().set(fault.clone());
        }
        client
    };
    (0..clients).map(client).collect()
}

fn races() -> u64 {
    crate::number("REDLOCK_RACES").unwrap_or(100)
}

#[test]
fn each_race_has_one_winner() {
    for (nodes, clients, last_node, percent) in [
        (3, 3, None, 50),
        (3, 3, Some(Fault::refuse()), 34),
        (3, 3, Some(Fault::drop_request()), 5),
        (4, 2, None, 10),
        (5, 20, None, 1),
    ] {
        let world = World::new(nodes);
        let clients = zones(&world, clients, last_node.as_ref());
        for race in 0..(races() * percent).div_ceil(100) {
            let tries = clients.iter().map(|client| client.locks.lock(race.to_string()).try_acquire());
            let results = world.within(HOUR, join_all(tries));
            let winners = results.into_iter().filter_map(Result::unwrap).count();
            assert_eq!(winners, 1, "race {race} on {nodes} nodes with {last_node:?}");
        }
    }
}

#[test]
fn a_race_for_a_semaphore_fills_it() {
    for (clients, permits) in [(3, 3), (8, 3), (8, 16), (16, 16)] {
        let world = World::new(3);
        let clients = zones(&world, clients, Some(&Fault::refuse()));
        for race in 0..races().div_ceil(25) {
            let tries =
                clients.iter().map(|client| client.locks.semaphore(race.to_string(), permits).try_acquire());
            let winners = world.within(HOUR, join_all(tries)).into_iter().filter_map(Result::unwrap).count();
            assert_eq!(winners, clients.len().min(permits as usize), "race {race} for {permits} permits");
        }
    }
}

#[test]
fn a_race_without_retries_has_one_winner() {
    let world = World::new(3);
    let clients = zones(&world, 3, None);
    let tries = clients.iter().map(|client| client.locks.lock("a").retries(0).acquire());
    assert_eq!(world.within(HOUR, join_all(tries)).iter().flatten().count(), 1);
}

#[test]
fn a_try_of_a_held_lock_takes_one_round() {
    let world = World::new(3);
    let _guard = world.acquire(&world.client(), "a", 10 * SECOND);
    let client = &zones(&world, 1, None)[0];
    assert!(world.within(21 * MS, client.locks.lock("a").try_acquire()).unwrap().is_none());
    assert_eq!(client.arrivals(Op::Acquire).len(), 3);
}

#[test]
fn a_holder_whose_node_is_down_is_busy_within_a_second() {
    let world = World::new(3);
    (1..3).for_each(|node| world.occupy(node, 30 * SECOND));
    let client = world.client();
    client.links[2].set(Fault::refuse());
    assert!(world.within(SECOND, client.locks.lock("a").try_acquire()).unwrap().is_none());
}

/// The grants that six clients get in 10 s if they take turns at one lock, and the last of three
/// nodes has this fault.
fn grants_beside(fault: &Fault, has_queue: bool) -> u32 {
    let world = World::new(3);
    let client = |index: usize| {
        let client = world.distant_client_with(10, |builder| builder.wait_queue(has_queue));
        client.links[index % 2].set(Fault::delay(MS, MS));
        client.links[2].set(fault.clone());
        client
    };
    let clients: Vec<_> = (0..6).map(client).collect();

    let start = world.sim.now();
    let take_turns = async |client: &Client| {
        let mut grants = 0;
        while world.since(start) < 10 * SECOND {
            let guard = client.locks.lock("a").acquire().await.unwrap();
            grants += u32::from(world.since(start) < 10 * SECOND);
            world.sim.sleep(20 * MS).await;
            drop(guard);
            world.sim.sleep(20 * MS).await;
        }
        grants
    };
    world.within(HOUR, join_all(clients.iter().map(take_turns))).into_iter().sum()
}

#[test]
fn contenders_keep_most_of_their_grants_beside_a_slow_node() {
    for has_queue in [false, true] {
        let beside_dead = grants_beside(&Fault::refuse(), has_queue);
        let beside_slow = grants_beside(&Fault::delay(400 * MS, 400 * MS), has_queue);
        assert!(beside_slow * 2 > beside_dead, "{beside_slow} of {beside_dead}, wait queue: {has_queue}");
    }
}

#[test]
fn split_round_waits_for_a_node_that_timed_out_long_ago() {
    let world = World::new(3);
    let client = world.client();
    client.links[2].set(Fault::drop_request());
    let _guard = world.acquire(&client, "b", 30 * SECOND);
    world.sim.block_on(world.sim.sleep(2 * SECOND));

    client.links[2].set(Fault::delay(50 * MS, 50 * MS));
    world.occupy(0, 30 * SECOND);
    let before = client.arrivals(Op::Acquire).len();
    assert!(world.within(SECOND, client.locks.lock("a").try_acquire()).unwrap().is_some());
    assert_eq!(client.arrivals(Op::Acquire).len() - before, 3);
}
