//! How contenders wait: attempts, wake-ups, pauses.

use std::path::Path;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{join, join_all};
use redlock::config::Config;
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, Lock, LockGuard};

use crate::world::{Client, HOUR, MS, SECOND, World, begin};

#[test]
fn n_retries_are_n_plus_one_attempts() {
    let world = World::new(3);
    let holder = world.client();
    let _held = world.acquire(&holder, "a", 30 * SECOND);
    let attempts = |lock: Lock| match world.within(SECOND, lock.acquire()).unwrap_err() {
        AcquireError::Busy { attempts, .. } => attempts,
        error => panic!("{error}"),
    };

    for retries in [0, 1, 3] {
        let client = world.client_with(|builder| builder.retries(2));
        assert_eq!(attempts(client.locks.lock("a").retries(retries)), retries + 1);
        assert_eq!(client.arrivals(Op::Acquire).len(), 3 * (retries as usize + 1));
        assert_eq!(attempts(client.locks.lock("a")), 3, "the default of all locks");
    }

    let text = "[lock.memory]\nacquireMaxRetries = 1\nacquireInterval = '1ms'";
    let config = Config::from_toml_str(text, Path::new("etc.toml")).unwrap();
    let locks = config.into_builder().unwrap().build_blocking().unwrap();
    let _held = locks.lock("a").acquire().unwrap();
    let error = locks.lock("a").acquire().unwrap_err();
    assert!(matches!(error, AcquireError::Busy { attempts: 2, .. }), "{error}");
}

#[test]
fn limited_retries_wait_one_interval_each() {
    for has_queue in [true, false] {
        let world = World::new(3);
        let holder = world.client();
        let _held = world.acquire(&holder, "a", 30 * SECOND);
        let client = world.client_with(|it| it.acquire_interval(500 * MS).wait_queue(has_queue));

        let started = world.sim.now();
        let error = world.within(HOUR, client.locks.lock("a").retries(200).acquire()).unwrap_err();

        let waited = world.since(started);
        assert!(error.is_busy() && (93 * SECOND..107 * SECOND).contains(&waited), "{waited:?}: {error}");
    }
}

#[test]
fn release_and_expiry_wake_a_slowly_polling_waiter() {
    let world = World::new(5);
    let (holder, waiting) = (world.client(), world.client_with(|it| it.acquire_interval(HOUR)));
    let held = world.acquire(&holder, "a", 30 * SECOND);
    let lock = waiting.locks.lock("a");
    let waiter = begin(lock.acquire());
    world.sim.advance(100 * MS);
    drop(held);
    let guard = world.within(MS, waiter).unwrap();
    world.within(SECOND, guard.release()).unwrap();

    (0..5).for_each(|node| world.occupy(node, 500 * MS));
    let started = world.sim.now();
    drop(world.within(SECOND, lock.acquire()).unwrap());
    assert_eq!(world.since(started), 500 * MS);
}

#[test]
fn waiter_without_the_queue_polls_every_few_seconds() {
    let world = World::new(5);
    let (holder, waiting) = (world.client(), world.client_with(|it| it.wait_queue(false)));
    let held = world.acquire(&holder, "a", SECOND);
    let lock = waiting.locks.lock("a").wait_at_most(60 * SECOND);
    assert!(world.within(61 * SECOND, lock.acquire()).is_err());
    assert!(held.is_valid() && holder.arrivals(Op::Extend).len() > 500);
    let rounds = waiting.arrivals(Op::Acquire).len() / 5;
    assert!((5..=11).contains(&rounds), "{rounds}");
}

#[test]
fn a_waiter_goes_on_although_every_notification_is_lost() {
    let world = World::new(5);
    let (holder, waiting) =
        (world.client(), world.client_with(|it| it.acquire_interval(HOUR).wait_queue(false)));
    waiting.meets_for(Op::Notify, &Fault::drop_request());
    let held = world.acquire(&holder, "a", 30 * SECOND);
    let mut waiter = begin(waiting.locks.lock("a").acquire());
    world.sim.advance(SECOND);
    drop(held);
    world.sim.advance(SECOND);
    assert!((&mut waiter).now_or_never().is_none(), "it was told");
    drop(world.within(12 * SECOND, waiter).unwrap());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn nodes_without_notifications_are_polled_only_if_needed() {
    let world = World::new(5);
    let holder = world.client();
    let _held = world.acquire(&holder, "a", 30 * SECOND);

    for (silent, polls) in [(2, false), (3, true)] {
        // Two waiters start at the same moment.
        let waiting = [world.client(), world.client()];
        for way in waiting.iter().flat_map(|client| client.links.iter().take(silent)) {
            way.set_for(Op::Watch, Fault::refuse());
        }

        let locks = waiting.each_ref().map(|client| client.locks.lock("a").wait_at_most(10 * SECOND));
        let answers = world.within(11 * SECOND, join_all(locks.iter().map(Lock::acquire)));
        assert!(answers.iter().all(Result::is_err));

        let rounds = waiting.each_ref().map(|client| {
            let mut rounds = client.arrivals(Op::Acquire);
            assert_eq!(rounds.len() % 5, 0);
            rounds.dedup();
            rounds
        });
        // 20 ms, less the jitter: about 1,000 in 10 s. A waiter in the queue refreshes its entry
        // every 0.67 s.
        let expected = if polls { 500..=2_000 } else { 15..=16 };
        assert!(rounds.iter().all(|rounds| expected.contains(&rounds.len())), "{rounds:?}");
        let together = rounds[0].iter().skip(1).filter(|at| rounds[1].contains(at)).count();
        assert!(!polls || together == 0, "pollers never meet again");
    }
}

#[test]
fn cancelled_waiter_passes_its_wake_up_on() {
    let world = World::new(3);
    // The waiter can succeed in time only by a wake-up.
    let client = world.client_with(|builder| builder.acquire_interval(HOUR));

    for gives_up_first in [true, false] {
        let held = world.acquire(&client, "a", 30 * SECOND);
        let lock = client.locks.lock("a");
        let (first, second) = (begin(lock.acquire()), begin(lock.acquire()));
        world.sim.advance(MS);

        if gives_up_first {
            drop(first);
            world.within(SECOND, held.release()).unwrap();
        } else {
            world.within(SECOND, held.release()).unwrap();
            drop(first);
        }

        let guard = world.within(SECOND, second).unwrap();
        world.within(SECOND, guard.release()).unwrap();
    }
}

#[test]
fn next_local_waiter_tries_right_after_the_release() {
    let release_that_nobody_waits_for = |guard: LockGuard| drop(begin(guard.release()));
    for let_go in [&drop as &dyn Fn(LockGuard), &release_that_nobody_waits_for] {
        let world = World::new(3);
        let client = world.distant_client_with(1, |builder| builder.acquire_interval(HOUR).handoff(0));
        let guard = world.acquire(&client, "a", 30 * SECOND);
        let waiter = begin(client.locks.lock("a").acquire());
        world.sim.advance(Duration::from_millis(100));
        let released = world.sim.now();
        let_go(guard);
        drop(world.within(SECOND, waiter).unwrap());
        assert_eq!(world.since(released), 2 * MS, "one round trip");
    }
}

#[test]
fn without_the_queue_woken_waiters_take_turns() {
    const CLIENTS: usize = 20;
    let world = World::new(5);
    let (holder, clients) = (
        world.client(),
        (0..CLIENTS).map(|_| world.client_with(|it| it.wait_queue(false))).collect::<Vec<_>>(),
    );
    let held = world.acquire(&holder, "a", 30 * SECOND);

    let turn = async |client: &Client| {
        client.meets(&Fault::delay(Duration::ZERO..2 * MS, Duration::ZERO..2 * MS));
        let guard = client.locks.lock("a").acquire().await.unwrap();
        world.sim.sleep(5 * MS).await;
        guard.release().await.unwrap();
    };
    let release = async {
        world.sim.sleep(SECOND).await;
        held.release().await.unwrap();
    };

    world.within(3 * SECOND, join(join_all(clients.iter().map(turn)), release));
    let asked: usize = clients.iter().map(|client| client.arrivals(Op::Acquire).len() / 5).sum();
    // If every waiter tried on every notification, they would need twice as many rounds.
    assert!(asked < 10 * CLIENTS, "{asked} rounds");
}

/// The rounds and watches of clients without the queue, which each hold the lock once.
fn requests_without_the_queue(count: u32, hold: Duration, can_watch: bool) -> usize {
    let world = World::new(5);
    let clients: Vec<_> = (0..count).map(|_| world.client_with(|it| it.wait_queue(false))).collect();
    let turn = async |client: &Client| {
        client.meets(&Fault::delay(Duration::ZERO..MS / 5, Duration::ZERO..MS / 5));
        if !can_watch {
            client.meets_for(Op::Watch, &Fault::refuse());
        }
        let _guard = client.locks.lock("a").acquire().await.unwrap();
        world.sim.sleep(hold).await;
    };
    world.within(count * (hold + 20 * MS), join_all(clients.iter().map(turn)));
    let count = |op| clients.iter().map(|client| client.arrivals(op).len() / 5).sum::<usize>();
    count(Op::Acquire) + if can_watch { count(Op::Watch) } else { 0 }
}

#[test]
fn watching_a_busy_lock_costs_about_as_much_as_polling() {
    let [watching, polling] = [true, false].map(|can_watch| requests_without_the_queue(30, MS, can_watch));
    assert!(watching < polling * 3 / 2, "{watching} against {polling}");
}

#[test]
fn rivals_watch_again_behind_a_lasting_holder() {
    let [watching, polling] =
        [true, false].map(|can_watch| requests_without_the_queue(5, 500 * MS, can_watch));
    assert!(watching < polling / 5, "{watching} against {polling}");
}

#[test]
fn limit_of_zero_is_one_attempt() {
    let world = World::new(3);
    let lock = world.sim.block_on(world.near().build()).unwrap().lock("a").wait_at_most(Duration::ZERO);
    let _guard = world.within(10 * MS, lock.acquire()).unwrap();
    let second = world.within(10 * MS, lock.acquire());
    assert!(matches!(second, Err(AcquireError::Busy { attempts: 1, .. })), "{second:?}");
}

#[test]
fn polling_standbys_leave_the_spare_node_to_the_holder() {
    let world = World::new(3);
    world.occupy(2, 10 * MS);
    let holder = world.client();
    let held = world.acquire(&holder, "a", 3 * SECOND);

    // With such short pauses, the rounds of the standbys would occupy the third node nearly all the
    // time.
    let standbys = [7, 9, 10, 11, 13].map(|delay| {
        world.start(world.equal_links(delay), |it| it.wait_queue(false).acquire_interval(MS).build())
    });
    standbys.iter().for_each(|standby| standby.meets_for(Op::Watch, &Fault::refuse()));
    let mut waiting = join_all(standbys.iter().map(|standby| standby.locks.lock("a").acquire()));

    // The first renewal restores the key, so the holder can lose another node.
    world.run_for(1_200 * MS, &mut waiting);
    let renewed_at = holder.arrivals(Op::Extend)[0];
    for standby in &standbys {
        assert!(
            standby.arrivals(Op::Acquire).iter().all(|&at| at + 100 * MS < renewed_at || at > renewed_at)
        );
    }
    holder.links[0].hang();
    world.run_for(1_500 * MS, &mut waiting);
    assert!(held.remaining() > 2 * SECOND, "{:?}", held.remaining());
}

#[test]
fn slow_poller_asks_once_more_before_its_limit() {
    for retries in [None, Some(5)] {
        let world = World::new(3);
        let held = world.acquire(&world.client(), "a", 30 * SECOND);
        let client = world.start(world.equal_links(1), |it| it.acquire_interval(HOUR).build());
        client.meets_for(Op::Watch, &Fault::refuse());

        let lock = retries.into_iter().fold(client.locks.lock("a"), Lock::retries).wait_at_most(150 * MS);
        let release = world.sim.sleep(135 * MS).map(|()| drop(held));
        let (result, ()) = world.within(SECOND, join(lock.acquire(), release));
        assert!(result.is_ok(), "{result:?}");
        assert_eq!(client.arrivals(Op::Acquire).len(), 2 * 3);
    }
}

#[test]
fn slow_poller_asks_when_the_keys_expire() {
    let world = World::new(3);
    let client = world.client_with(|it| it.acquire_interval(HOUR).wait_queue(false));
    (0..3).for_each(|node| world.occupy(node, SECOND));

    assert!(world.within(SECOND + 5 * MS, client.locks.lock("a").retries(100).acquire()).is_ok());
}
