//! Many tasks at once: the load on the nodes stays bounded, held locks are kept, and errors name
//! the cause.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{FutureExt as _, join, join_all};
use redlock::node::ReaderEntry;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::throttled_rounds;
use redlock::{AcquireError, Lock, LockGuard, Observation};

use crate::world::{Client, HOUR, MS, SECOND, World};

const ROOM: usize = ReaderEntry::MAX_PER_NAME;

/// A client whose round trips take this long, with a fixed limit of rounds or the default.
fn client(world: &World, round_trip: Duration, max_rounds: Option<usize>) -> Client {
    let client =
        world.client_with(|builder| max_rounds.into_iter().fold(builder, |all, most| all.max_rounds(most)));
    client.meets(&delay(round_trip));
    client
}

fn delay(round_trip: Duration) -> Fault {
    Fault::delay(round_trip / 2, round_trip / 2)
}

fn named(client: &Client, index: usize) -> Lock {
    client.locks.lock(format!("name-{index}"))
}

fn reader(client: &Client) -> Lock {
    client.locks.lock("a").shared()
}

fn fill(world: &World, client: &Client) -> Vec<LockGuard> {
    world.within(SECOND, join_all((0..ROOM).map(|_| reader(client).acquire().map(Result::unwrap))))
}

fn acquires(client: &Client) -> usize {
    client.arrivals(Op::Acquire).len()
}

/// Starts a call each `gap`, and returns their results.
fn offer<T>(world: &World, calls: u32, gap: Duration, call: impl AsyncFn(usize) -> T) -> Vec<T> {
    let calls = (0..calls).map(async |index| {
        world.sim.sleep(index * gap).await;
        call(index as usize).await
    });
    world.within(HOUR, join_all(calls))
}

#[test]
fn surplus_readers_wait_in_order_without_requests() {
    let world = World::new(1);
    let client = client(&world, MS, None);
    let (began, served) = (world.sim.now(), RefCell::new(Vec::new()));
    offer(&world, 5 * ROOM as u32, MS / 100, async |index| {
        let work = |_| {
            served.borrow_mut().push(index);
            world.sim.sleep(200 * MS)
        };
        reader(&client).run(work).await.unwrap();
    });
    assert!(served.borrow().is_sorted());
    assert_eq!(acquires(&client), 5 * ROOM);
    assert!(world.since(began) < 1_020 * MS, "{:?}", world.since(began));
}

#[test]
fn one_reader_waits_for_a_writer() {
    let world = World::new(1);
    let (writer, client) = (world.acquire(&world.client(), "a", 10 * SECOND), client(&world, 10 * MS, None));
    let release = async {
        world.sim.sleep(SECOND).await;
        let before = client.requests();
        world.sim.sleep(2 * SECOND).await;
        assert!(client.requests() - before < 12, "{}", client.requests() - before);
        writer.finish().await;
        world.sim.now()
    };
    let readers = join_all((0..100).map(|_| reader(&client).acquire().map(Result::unwrap)));
    let (_guards, released) = world.within(HOUR, join(readers, release));
    assert!(world.since(released) < 50 * MS, "the others follow the first one together");
}

#[test]
fn a_surplus_process_backs_off() {
    let world = World::new(1);
    let (guards, client) = (fill(&world, &world.client()), client(&world, MS, None));
    let make_room = async {
        world.sim.sleep(SECOND).await;
        let before = client.requests();
        world.sim.sleep(5 * SECOND).await;
        assert!(client.requests() - before <= 20, "{}", client.requests() - before);
        drop(guards);
    };
    let readers = join_all((0..100).map(|_| reader(&client).acquire().map(Result::unwrap)));
    world.within(6_600 * MS, join(readers, make_room));
}

#[test]
fn lost_readers_make_room() {
    let world = World::new(1);
    let client = world.client_with(|builder| builder.ttl(SECOND).renew_at_most(MS));
    let _leaked = fill(&world, &client);
    drop(world.within(2 * SECOND, reader(&client).acquire()).unwrap());
}

#[test]
fn tries_share_refusals() {
    let world = World::new(1);
    let (_held, client) = (world.acquire(&world.client(), "a", 10 * SECOND), client(&world, 10 * MS, None));
    let tries = offer(&world, 300, MS / 10, async |_| client.locks.lock("a").try_acquire().await);
    assert!(tries.iter().all(|tried| matches!(tried, Ok(None))));
    assert!(acquires(&client) < 10, "{}", acquires(&client));
    for result in offer(&world, 300, MS / 10, async |_| client.locks.lock("a").retries(2).acquire().await) {
        assert!(matches!(result, Err(AcquireError::Busy { attempts: 3, nodes, .. }) if nodes.len() == 1));
    }
    assert!(acquires(&client) < 35, "{}", acquires(&client));
}

#[test]
fn a_try_takes_no_refusal_from_before_its_call() {
    let world = World::new(1);
    let (held, client) = (world.acquire(&world.client(), "a", 10 * SECOND), client(&world, 10 * MS, None));
    let lock = client.locks.lock("a");
    let late = async {
        // The node has refused the early ones, and its replies are on their way.
        world.sim.sleep(7 * MS).await;
        held.finish().await;
        lock.try_acquire().await
    };
    let (early, late) = world.within(SECOND, join(join_all((0..4).map(|_| lock.try_acquire())), late));
    assert!(early.iter().all(|tried| matches!(tried, Ok(None))) && late.unwrap().is_some());
}

#[test]
fn excess_acquisitions_fail_as_overloaded() {
    let world = World::new(3);
    let client = client(&world, 10 * MS, Some(2));
    let held = world.acquire(&client, "held", 300 * MS);
    // Ten times the capacity, for a second.
    let results = offer(&world, 2_000, MS / 2, async |index| {
        let began = world.sim.now();
        let result = named(&client, index).wait_at_most(200 * MS).acquire().await.map(drop);
        assert!(world.since(began) <= 200 * MS);
        result
    });
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert!((1_750..1_800).contains(&errors.len()), "{}", errors.len());
    for error in errors {
        assert!(error.is_overloaded() && error.is_unavailable() && error.readiness().is_none(), "{error}");
        assert!(error.to_string().contains("this client is overloaded"), "{error}");
    }
    assert!(held.is_valid());
}

#[test]
fn a_try_waits_a_second_for_room() {
    let world = World::new(1);
    let client = client(&world, 100 * MS, Some(1));
    let tries = world.within(1_200 * MS, join_all((0..20).map(|index| named(&client, index).try_acquire())));
    assert!(tries[..10].iter().all(|tried| matches!(tried, Ok(Some(_)))));
    assert!(tries[11..].iter().all(|tried| tried.as_ref().is_err_and(AcquireError::is_overloaded)));
}

#[test]
fn validity_begins_after_the_wait_for_room() {
    let world = World::new(1);
    let client = client(&world, 40 * MS, Some(1));
    offer(&world, 50, Duration::ZERO, async |index| {
        let guard = named(&client, index).ttl(SECOND).acquire().await.unwrap();
        assert!((900 * MS..960 * MS).contains(&guard.valid_until().saturating_since(world.sim.now())));
    });
}

#[test]
fn an_outage_is_no_overload() {
    let world = World::new(3);
    let client = client(&world, HOUR, Some(2));
    for limit in [100 * MS, 2 * SECOND] {
        for result in
            offer(&world, 50, MS, async |index| named(&client, index).wait_at_most(limit).acquire().await)
        {
            let error = result.unwrap_err();
            assert!(error.readiness().is_some() && !error.is_overloaded(), "{error}");
        }
    }
}

#[test]
fn a_hung_minority_takes_no_room() {
    let world = World::new(3);
    let client = client(&world, 10 * MS, Some(1));
    client.links[0].set(Fault::drop_request());
    // This round is split, so it waits for the hung node.
    world.occupy(1, 10 * SECOND);
    let locks = [client.locks.lock("a")].into_iter().chain((0..20).map(|index| named(&client, index)));
    let mut calls = locks.map(|lock| Box::pin(lock.acquire()));
    let mut split = calls.next().unwrap();
    assert!(split.as_mut().now_or_never().is_none());
    assert!(world.within(211 * MS, join_all(calls)).iter().all(Result::is_ok));
}

#[test]
fn idle_and_dropped_futures_block_nobody() {
    let world = World::new(1);
    let client = client(&world, 10 * MS, Some(1));
    let locks = (0..6).map(|index| named(&client, index));
    let mut idle: Vec<_> = locks.map(|lock| lock.acquire().map(drop).boxed()).collect();
    idle.extend((0..4).map(|_| client.locks.lock("a").try_acquire().map(drop).boxed()));
    assert!(idle.iter_mut().all(|future| future.now_or_never().is_none()));
    idle.drain(..2);
    assert!(world.within(SECOND, client.locks.lock("a").try_acquire()).unwrap().is_some());
    world.within(SECOND, join_all(idle));
}

#[test]
fn distant_nodes_get_more_rounds_at_a_time() {
    let world = World::new(1);
    let client = client(&world, 100 * MS, None);
    let burst = |first: usize| {
        let began = world.sim.now();
        offer(&world, 1_000, Duration::ZERO, async |index| {
            named(&client, first + index).acquire().await.unwrap()
        });
        world.since(began)
    };
    // The node was near at the start, so its window begins small.
    assert!(burst(0) <= 500 * MS);
    assert!(throttled_rounds(&client.locks) > 0);
    assert!(burst(1_000) <= 200 * MS);
}

#[test]
fn a_long_line_keeps_its_lock_busy() {
    let world = World::new(1);
    let client = client(&world, 4 * MS, None);
    for lock in [client.locks.lock("a").handoff(0), client.locks.lock("b")] {
        let turns = Cell::new(0);
        offer(&world, 1_000, MS, async |_| {
            let lock = lock.clone().wait_at_most(200 * MS);
            turns.set(u32::from(lock.run(|_| world.sim.sleep(12 * MS)).await.is_ok()) + turns.get());
        });
        assert!(turns.get() >= 55, "{}", turns.get());
    }
}

#[test]
fn one_long_hold_fails_only_the_callers_that_it_outlasts() {
    let world = World::new(1);
    let client = client(&world, 2 * MS, None);
    let lock = client.locks.lock("a").wait_at_most(400 * MS);

    let results = offer(&world, 150, 5 * MS, async |index| {
        let hold = if index == 0 { 450 * MS } else { 2 * MS };
        lock.clone().run(|_| world.sim.sleep(hold)).await
    });

    // Ten limits end during the hold, and a few more too soon after it for a round.
    assert!(results[15..].iter().all(Result::is_ok));
}

#[test]
fn burst_of_inspections_shares_requests() {
    let world = World::new(1);
    let (_held, client) = (world.acquire(&world.client(), "a", 10 * SECOND), client(&world, 10 * MS, None));
    let views = world.within(40 * MS, join_all((0..5_000).map(|_| client.locks.look("a"))));
    assert!(views.into_iter().all(|view| view.unwrap().holder().is_some()));
    assert!(client.requests() < 20, "{}", client.requests());
}

#[test]
fn a_burst_of_queries_is_sent_in_portions() {
    let world = World::new(1);
    let client = client(&world, 10 * MS, None);
    let looks =
        (0..1_000).map(|index| client.locks.look(format!("name-{index}")).map(|view| view.is_ok()).boxed());
    let periods = (0..1_000).map(|_| client.locks.period("job").map(|period| period.is_ok()).boxed());
    let lists = (0..10).map(|_| client.locks.list().map(|list| list.is_ok()).boxed());
    let first_portion = async {
        world.sim.sleep(9 * MS).await;
        client.requests()
    };
    let (results, sent) =
        world.within(2 * SECOND, join(join_all(looks.chain(periods).chain(lists)), first_portion));
    assert!(results.iter().all(|&is_ok| is_ok));
    assert!(sent <= 56, "{sent}");
}

#[test]
fn idle_queries_block_nobody() {
    let world = World::new(1);
    let client = client(&world, 10 * MS, None);
    let mut idle: Vec<_> = (0..200).map(|_| client.locks.period("job").boxed()).collect();
    assert!(idle.iter_mut().all(|future| future.now_or_never().is_none()));
    assert!(world.within(SECOND, client.locks.period("job")).unwrap().is_none());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn a_crowd_with_retries_skips_attempts_but_not_the_last() {
    let world = World::new(1);
    let (_held, client) = (world.acquire(&world.client(), "a", 10 * SECOND), client(&world, MS, None));
    let polls = Cell::new(0);
    let results = offer(&world, 3_000, Duration::ZERO, async |_| {
        let mut call = std::pin::pin!(client.locks.lock("a").retries(20).acquire());
        std::future::poll_fn(|context| {
            polls.set(polls.get() + 1);
            call.as_mut().poll(context)
        })
        .await
    });
    for result in results {
        assert!(matches!(result, Err(AcquireError::Busy { attempts: 21, waited, .. }) if waited > 100 * MS));
    }
    assert!(polls.get() < 3_000 * 21, "each attempt takes two polls: {}", polls.get());
}

#[test]
fn failed_releases_are_repeated_together() {
    let world = World::new(1);
    let client = client(&world, MS, None);
    let guards = offer(&world, 50, 7 * MS, async |index| {
        named(&client, index).ttl(10 * SECOND).acquire().await.unwrap()
    });
    client.meets(&Fault::drop_request());
    for guard in guards {
        drop(guard);
        world.within(SECOND, world.sim.sleep(7 * MS));
    }
    world.within(HOUR, world.sim.sleep(4 * SECOND));
    client.meets(&delay(MS));
    world.within(HOUR, world.sim.sleep(2 * SECOND));
    let mut arrivals = client.arrivals(Op::Release);
    assert!(arrivals.len() >= 50, "{arrivals:?}");
    arrivals.dedup();
    assert!(arrivals.len() <= 4, "{arrivals:?}");
}

#[test]
fn a_burst_of_health_checks_shares_requests() {
    let world = World::new(1);
    let client = client(&world, 10 * MS, None);
    let before = client.arrivals(Op::Examine).len();
    let results = offer(&world, 300, MS / 100, async |_| client.locks.readiness().await);
    assert!(results.iter().all(|readiness| readiness.is_ready()));
    assert_eq!(client.arrivals(Op::Examine).len() - before, 2, "the later callers share the second run");
}

#[test]
fn many_observers_share_their_inspections() {
    let world = World::new(1);
    let (candidate, client) = (world.client(), client(&world, MS, None));
    let mut observers: Vec<_> = (0..500).map(|_| client.locks.election("a").observe().unwrap()).collect();
    let mut all_see = |is_expected: fn(&Observation) -> bool| {
        let seen = world.within(2 * SECOND, join_all(observers.iter_mut().map(StreamExt::next)));
        assert!(seen.iter().all(|seen| seen.as_ref().is_some_and(is_expected)), "{seen:?}");
    };
    all_see(|seen| matches!(seen, Observation::NoLeader));
    let mut leadership = world.within(SECOND, candidate.locks.election("a").campaign()).unwrap();
    all_see(|seen| matches!(seen, Observation::Leader(_)));
    world.within(SECOND, leadership.resign()).unwrap();
    all_see(|seen| matches!(seen, Observation::NoLeader));
    assert!(client.requests() < 150, "{}", client.requests());

    drop(observers);
    world.within(HOUR, world.sim.sleep(SECOND));
    let before = client.requests();
    world.within(HOUR, world.sim.sleep(10 * SECOND));
    assert_eq!(client.requests(), before, "the shared looks end with the last observer");
}

#[test]
fn renewals_outlast_the_queues_of_other_clients() {
    let world = World::new(3);
    let client = client(&world, MS, None);
    // Its node timeout is 100 ms. A client with the default TTL may queue for a third of 500 ms.
    let guard = world.acquire(&client, "a", 2 * SECOND);
    client.meets(&delay(170 * MS));
    world.sim.advance(10 * SECOND);
    assert!(guard.is_valid());
}

#[test]
fn own_stale_key_is_no_holder() {
    let world = World::new(1);
    let client = client(&world, MS, None);
    client.links[0].next(Op::Acquire, Fault::drop_reply());
    client.meets_for(Op::Release, &Fault::refuse());
    let error = world.within(HOUR, client.locks.lock("a").wait_at_most(SECOND).acquire()).unwrap_err();
    assert!(error.is_unavailable(), "{error}");
}
