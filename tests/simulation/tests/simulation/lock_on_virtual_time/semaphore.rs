//! Locks that a few clients hold at the same time.

use std::collections::BTreeSet;

use futures::future::{Either, join_all, select, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, InvalidName, LocksBuilder, RunError, Semaphore};

use crate::world::{MS, SECOND, World};

#[test]
fn at_most_k_holders_get_slots_and_tokens() {
    let world = World::new(5);
    let clients = [(); 4].map(|()| world.client());
    let take = |client: usize| {
        let semaphore = clients[client].locks.semaphore("import", 3);
        world.within(SECOND, semaphore.try_acquire()).unwrap()
    };
    let permits: Vec<_> = (0..3).map(|client| take(client).expect("a permit is free")).collect();
    assert_eq!(permits.iter().map(|permit| permit.slot()).collect::<BTreeSet<_>>(), (0..3).collect());
    assert!(permits.iter().all(|permit| permit.is_valid() && permit.fencing_token().is_some()));
    assert!(take(3).is_none());
    let limited = clients[3].locks.semaphore("import", 3).wait_at_most(SECOND);
    let refused = world.within(2 * SECOND, limited.acquire()).unwrap_err();
    assert!(refused.is_busy() && refused.retry_after().is_some());
    assert!(refused.to_string().contains("all 3 permits are taken: held by "), "{refused}");

    let [first, ..] = &permits[..] else { unreachable!() };
    let (slot, token) = (first.slot(), first.fencing_token());
    drop(permits);
    let next = (0..20).find_map(|_| take(3).filter(|permit| permit.slot() == slot)).unwrap();
    assert!(next.fencing_token() > token);
}

#[test]
fn waiter_gets_any_freed_permit() {
    let world = World::new(3);
    let (holder, waiter) = (world.client(), world.client());
    for _ in 0..10 {
        let semaphore = holder.locks.semaphore("a", 3);
        let mut permits = world.sim.block_on(try_join_all((0..3).map(|_| semaphore.acquire()))).unwrap();

        let freed = permits.swap_remove(1);
        let (slot, started) = (freed.slot(), world.sim.now());
        let release = async {
            world.sim.sleep(300 * MS).await;
            freed.release().await.unwrap();
        };

        let waiting = waiter.locks.semaphore("a", 3);
        let (next, ()) = world.within(SECOND, async { futures::join!(waiting.acquire(), release) });
        assert_eq!(next.unwrap().slot(), slot);
        assert!(world.since(started) < 350 * MS, "{:?}", world.since(started));

        drop(permits);
        world.sim.advance(100 * MS);
    }
}

#[test]
fn handoffs_never_exceed_the_number_of_permits() {
    let world = World::new(3);
    let client = world.client_with(|builder: LocksBuilder| builder.handoff(100));
    let held = std::cell::RefCell::new((BTreeSet::new(), 0));
    let work = |_| async {
        let semaphore = client.locks.semaphore("a", 3);
        for _ in 0..10 {
            let permit = semaphore.acquire().await.unwrap();
            assert!(held.borrow_mut().0.insert(permit.slot()), "two have one slot");
            world.sim.sleep(MS).await;
            held.borrow_mut().0.remove(&permit.slot());
            held.borrow_mut().1 += 1;
            permit.finish().await;
        }
    };

    let started = world.sim.now();
    world.within(SECOND, join_all((0..12).map(work)));
    assert_eq!(held.borrow().1, 120);
    // 120 turns of a millisecond on three permits take 40 at least.
    assert!(world.since(started) < 45 * MS, "{:?}", world.since(started));
}

#[test]
fn work_gets_its_slot_and_ends_with_the_permit() {
    let world = World::new(3);
    let client = world.client();
    let semaphore = client.locks.semaphore("a", 1).ttl(300 * MS);
    let slot = world.within(SECOND, semaphore.run(|held, slot| async move { (held.is_valid(), slot) }));
    assert_eq!(slot.unwrap(), (true, 0));
    let endless = semaphore.run(|_, _| async {
        client.links.iter().for_each(|link| link.hang());
        std::future::pending::<()>().await;
    });
    assert!(matches!(world.within(SECOND, endless), Err(RunError::Lost(_))));
}

#[test]
fn invalid_names_and_counts_are_refused() {
    let world = World::new(1);
    let locks = world.client().locks;
    let refused = |semaphore: Semaphore| world.within(MS, semaphore.try_acquire()).unwrap_err();
    for permits in [0, 65, u32::MAX] {
        assert!(matches!(refused(locks.semaphore("a", permits)), AcquireError::InvalidPermits { .. }));
    }
    let long = refused(locks.semaphore("x".repeat(496), 2));
    assert!(matches!(long, AcquireError::InvalidName(InvalidName::LongSemaphore { len: 496 })), "{long}");
    assert!(world.within(MS, locks.semaphore("x".repeat(495), 64).try_acquire()).unwrap().is_some());
    let reserved = world.within(MS, locks.lock("#redlock:slot:0:a").try_acquire()).unwrap_err();
    assert!(matches!(reserved, AcquireError::InvalidName(InvalidName::Reserved)), "{reserved}");
}

#[test]
fn nodes_are_not_asked_for_permits_that_this_process_holds() {
    let world = World::new(1);
    let client = world.client();
    let semaphore = client.locks.semaphore("a", 8).wait_at_most(100 * MS);
    let _permits = [(); 8].map(|()| world.within(SECOND, semaphore.acquire()).unwrap());
    let refused = world.within(SECOND, semaphore.acquire()).unwrap_err();
    assert!(matches!(refused, AcquireError::NoPermit { .. }), "{refused}");
    assert_eq!(client.arrivals(Op::Acquire).len(), 8);
}

#[test]
fn guard_of_a_lost_permit_blocks_no_local_waiter() {
    let world = World::new(3);
    let client = world.client();
    let semaphore = || client.locks.semaphore("a", 3).ttl(SECOND);
    let _others = [(); 2].map(|()| world.within(SECOND, semaphore().acquire()).unwrap());
    let lost = world.within(SECOND, semaphore().renew_at_most(SECOND).acquire()).unwrap();
    let next = world.within(3 * SECOND, semaphore().acquire()).unwrap();
    assert!(!lost.is_valid() && next.slot() == lost.slot());
}

#[test]
fn nobody_is_handed_a_slot_beyond_its_own_number_of_permits() {
    let world = World::new(3);
    let client = world.client();
    let mut permits =
        [(); 2].map(|()| world.within(SECOND, client.locks.semaphore("a", 2).acquire()).unwrap());
    permits.sort_by_key(|permit| std::cmp::Reverse(permit.slot()));
    let release = async {
        for permit in permits {
            world.sim.sleep(MS).await;
            permit.finish().await;
        }
    };
    let narrow = client.locks.semaphore("a", 1);
    let (permit, ()) = world.within(SECOND, async { futures::join!(narrow.acquire(), release) });
    assert_eq!(permit.unwrap().slot(), 0);
}

#[test]
fn permit_is_not_handed_to_a_lock_waiter() {
    let world = World::new(3);
    let _holder = world.acquire(&world.client(), "a", 10 * SECOND);
    let locks = world.client().locks;
    let permit = world.within(SECOND, locks.semaphore("a", 3).acquire()).unwrap();
    let release = world.after(MS, || drop(permit));
    let waiter = locks.lock("a").wait_at_most(100 * MS).acquire();
    let (result, ()) = world.within(SECOND, async { futures::join!(waiter, release) });
    assert!(matches!(result, Err(AcquireError::Busy { .. })), "{result:?}");
}

#[test]
fn a_lock_does_not_block_the_semaphore_of_the_same_name() {
    let world = World::new(3);
    let client = world.client();
    let _guard = world.acquire(&client, "a", 10 * SECOND);
    assert!(world.within(MS, client.locks.semaphore("a", 1).acquire()).is_ok());
}

#[test]
fn semaphore_waiter_blocks_no_wider_semaphore_or_lock() {
    let world = World::new(3);
    let _permit = world.within(MS, world.client().locks.semaphore("a", 1).acquire()).unwrap();
    let locks = world.client().locks;
    let mut narrow = Box::pin(locks.semaphore("a", 1).acquire());
    assert!(world.within(MS, async { futures::poll!(&mut narrow).is_pending() }));
    assert_eq!(world.within(MS, locks.semaphore("a", 2).acquire()).unwrap().slot(), 1);
    assert!(world.within(MS, locks.lock("a").acquire()).is_ok());
}

#[test]
fn burst_of_tasks_gets_its_permits_in_two_round_trips() {
    for handoff in [0, 128] {
        let world = World::new(3);
        let client = world.start(world.equal_links(5), |builder| builder.handoff(handoff).build());
        let semaphore = client.locks.semaphore("a", 16);

        let permits = world.within(21 * MS, join_all((0..12).map(|_| semaphore.acquire())));
        let slots: BTreeSet<_> = permits.iter().flatten().map(|permit| permit.slot()).collect();
        assert_eq!(slots.len(), 12);
        assert_eq!(client.arrivals(Op::Acquire).len(), 12 * 3);
    }
}

#[test]
fn each_permit_of_a_burst_has_its_own_description() {
    let world = World::new(3);
    let locks = world.sim.block_on(world.near().build()).unwrap();
    let calls = ["w", "x", "y", "z"].map(|text| locks.semaphore("a", 4).description(text).acquire());
    let _permits = world.within(SECOND, join_all(calls));

    let refused = world.within(SECOND, locks.semaphore("a", 4).retries(0).acquire());
    let Err(AcquireError::NoPermit { holders, .. }) = refused else { panic!("{refused:?}") };
    let holders = format!("{holders:?}");
    for text in ["w", "x", "y", "z"] {
        assert!(holders.contains(&format!("text: {text:?}")), "{holders}");
    }
}

#[test]
fn cancelled_burst_leaves_no_permit_taken() {
    for millis in 0..6 {
        let world = World::new(3);
        let locks = world.sim.block_on(world.near().build()).unwrap();
        let burst = join_all((0..8).map(|_| locks.semaphore("a", 8).acquire()));
        drop(world.within(SECOND, select(burst, world.sim.sleep(millis * MS))));

        world.sim.advance(10 * MS);
        assert!(world.within(SECOND, locks.list()).unwrap().is_empty(), "after {millis} ms");
    }
}

#[test]
fn error_behind_a_waiter_counts_only_the_taken_permits() {
    let world = World::new(3);
    let semaphore = || world.client().locks.semaphore("a", 2);
    let _kept = world.within(MS, semaphore().acquire()).unwrap();
    let freed = world.within(MS, semaphore().acquire()).unwrap();
    let mut stalled = Box::pin(semaphore().acquire());
    world.run_for(MS, &mut stalled);
    drop(freed);

    // The only free permit is left to the earlier waiter.
    let error = world.within(SECOND, semaphore().wait_at_most(100 * MS).acquire()).unwrap_err();
    let expected = "other callers were faster; at least 1 of 2 permits are in use: held by ";
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn caller_backs_off_if_the_nodes_cannot_grant_a_spare_permit() {
    let world = World::new(1);
    let semaphore = || world.client().locks.semaphore("a", 2);
    let permits = [(); 2].map(|()| world.within(MS, semaphore().acquire()).unwrap());
    let mut stalled = Box::pin(semaphore().acquire());
    world.run_for(MS, &mut stalled);
    drop(permits);

    // Only the first round arrives, and finds the earlier waiter.
    let client = world.distant_client(1);
    client.links[0].next(Op::Acquire, Fault::none());
    client.meets_for(Op::Acquire, &Fault::refuse());
    let limited = client.locks.semaphore("a", 2).wait_at_most(500 * MS);
    assert!(world.within(SECOND, limited.acquire()).is_err());
    assert!(client.requests() < 40, "{}", client.requests());
}

#[test]
fn waiters_are_quiet_beside_stale_keys_and_a_full_node() {
    let world = World::new(3);
    let former = world.client();
    former.links[1].set_for(Op::Release, Fault::drop_request());
    let semaphore = former.locks.semaphore("a", 4).ttl(3 * SECOND);
    drop([(); 4].map(|()| world.within(SECOND, semaphore.acquire()).unwrap()));

    // A full server replies to inspections, and grants nothing.
    let clients = [(); 3].map(|()| world.distant_client(1));
    for client in &clients {
        client.links[0].set_for(Op::Acquire, Fault::refuse());
    }
    let mut calls = join_all(clients.iter().map(|client| client.locks.semaphore("a", 4).acquire()));
    world.run_for(2 * SECOND, &mut calls);

    for client in &clients {
        let rounds = client.arrivals(Op::Acquire).len() / 3;
        assert!(rounds < 20, "{rounds} rounds");
    }

    // The stale keys expire.
    assert!(world.within(2 * SECOND, calls).iter().all(Result::is_ok));
}

#[test]
fn near_loops_starve_no_distant_waiter() {
    for permits in [2, 4] {
        let world = World::new(3);
        let semaphore = |millis| world.distant_client(millis).locks.semaphore("a", permits);
        let near: Vec<_> = (0..=permits).map(|_| semaphore(1)).collect();
        let distant = semaphore(20).wait_at_most(600 * MS);

        let mut loops = join_all(near.iter().map(|semaphore| hold_in_a_loop(&world, semaphore)));
        world.run_for(100 * MS, &mut loops);
        for _ in 0..3 {
            let first = world.within(SECOND, select(Box::pin(distant.acquire()), &mut loops));
            assert!(matches!(first, Either::Left((Ok(_), _))), "{permits} permits");
        }
    }
}

async fn hold_in_a_loop(world: &World, semaphore: &Semaphore) {
    loop {
        let _permit = semaphore.acquire().await.unwrap();
        world.sim.sleep(30 * MS).await;
    }
}

#[test]
fn split_vote_beside_a_hung_node_holds_up_no_other_permit() {
    let world = World::new(3);
    let former = world.client();
    former.links[1].set_for(Op::Release, Fault::drop_request());
    drop(world.within(SECOND, former.locks.semaphore("a", 8).acquire()));
    world.sim.advance(MS);

    // The tasks ask for all slots together, and only the hung node could decide the one with the
    // stale key.
    let client = world.distant_client(1);
    client.links[2].hang();
    let semaphore = client.locks.semaphore("a", 8);
    let mut calls: FuturesUnordered<_> = (0..8).map(|_| semaphore.acquire()).collect();

    let permits: Vec<_> = world.within(50 * MS, calls.by_ref().take(7).collect());
    assert!(permits.iter().all(Result::is_ok), "{permits:?}");
}
