//! Calls with many names: their rounds overlap, and they wait in the order of the names.

use std::time::Duration;

use futures::future::{Either, join, join_all, select, try_join_all};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, Lock, LockGuard};

use crate::world::{Client, HOUR, MS, SECOND, World};

/// A client with a round trip of 20 ms.
fn distant(world: &World) -> Client {
    world.start(world.equal_links(10), |builder| builder.node_timeout(500 * MS).build())
}

fn name(number: usize) -> String {
    format!("{number:03}")
}

fn numbered(client: &Client, numbers: impl IntoIterator<Item = usize>) -> Vec<Lock> {
    numbers.into_iter().map(|number| client.locks.lock(name(number))).collect()
}

fn time_for_200(
    option: fn(Lock) -> Lock,
    acquire: impl AsyncFn(Vec<Lock>) -> Result<Vec<LockGuard>, AcquireError>,
) -> Duration {
    let world = World::new(3);
    let client = distant(&world);
    let locks = numbered(&client, 0..200).into_iter().map(option).collect();

    let started = world.sim.now();
    let guards = world.within(HOUR, acquire(locks)).unwrap();
    assert!(guards.iter().map(|guard| guard.name().to_string()).eq((0..200).map(name)));
    assert_eq!(client.arrivals(Op::Acquire).len(), 600);
    world.since(started)
}

#[test]
fn free_names_take_at_most_twice_as_long_as_concurrent_calls() {
    let options: [fn(Lock) -> Lock; 3] = [|lock| lock, |lock| lock.wait_at_most(SECOND), Lock::shared];

    for option in options {
        let concurrent =
            time_for_200(option, async |locks| try_join_all(locks.iter().map(Lock::acquire)).await);
        let each = time_for_200(option, Lock::acquire_each);
        let all = time_for_200(option, Lock::acquire_all);
        assert!(each.max(all) <= 2 * concurrent, "{each:?} and {all:?}, against {concurrent:?}");
    }
}

#[test]
fn waiting_call_holds_only_earlier_names() {
    for is_rival_local in [false, true] {
        let world = World::new(3);
        let client = distant(&world);
        let other = world.client();
        let guard = world.acquire(if is_rival_local { &client } else { &other }, "002", 30 * SECOND);

        let call = client.env.run(Lock::acquire_each(numbered(&client, 0..5)));
        world.sim.advance(100 * MS);
        assert_eq!([0, 1, 3, 4].map(|number| world.holders(&name(number))), [3, 3, 0, 0]);

        drop(guard);
        assert_eq!(world.within(SECOND, call).unwrap().unwrap().len(), 5);
    }
}

#[test]
fn free_name_goes_to_its_earlier_waiter() {
    let world = World::new(3);
    let waiter = world.start(world.equal_links(100), |builder| builder.node_timeout(SECOND).build());
    let client = world.client();
    let guard = world.acquire(&world.client(), "002", 30 * SECOND);
    let waiting = waiter.env.run(waiter.locks.lock("002").acquire());
    world.sim.advance(SECOND);

    drop(guard);
    world.sim.advance(MS);
    assert_eq!(world.holders("002"), 0);
    let call = client.env.run(Lock::acquire_each(numbered(&client, 0..5)));

    let first = world.within(SECOND, waiting).unwrap().unwrap().fencing_token();
    assert!(world.within(SECOND, call).unwrap().unwrap()[2].fencing_token() > first);
}

/// A program may also acquire the names itself, one after the other in the same order.
#[test]
fn overlapping_calls_never_deadlock_beside_sequential_ones() {
    let world = World::new(3);
    let clients = [world.client(), world.client(), world.client()];
    for client in &clients {
        client.meets(&Fault::delay(MS..5 * MS, MS..5 * MS));
    }

    let callers = (0..6).map(async |caller| {
        for turn in 0..8 {
            let common = (10..18).filter(|number| (number + caller + turn) % 3 != 0);
            let locks = numbered(&clients[caller % 3], std::iter::once(caller).chain(common));
            if caller >= 2 {
                drop(Lock::acquire_each(locks).await.unwrap());
                continue;
            }

            let mut guards = Vec::new();
            for lock in locks {
                guards.push(lock.acquire().await.unwrap());
            }
        }
    });
    world.within(10 * SECOND, join_all(callers));
}

#[test]
fn wait_for_the_first_name_costs_the_others_one_round_trip() {
    let world = World::new(3);
    let client = distant(&world);
    let guard = world.acquire(&world.client(), "000", 30 * SECOND);
    let call = client.env.run(Lock::acquire_all(numbered(&client, 0..16)));
    world.sim.advance(200 * MS);

    // The notification and the first name take a round trip each.
    drop(guard);
    assert_eq!(world.within(61 * MS, call).unwrap().unwrap().len(), 16);
}

#[test]
fn busy_names_cause_linear_work() {
    let world = World::new(1);
    let client = distant(&world);
    let rival = world.client();
    let guards = world.within(SECOND, Lock::acquire_each(numbered(&rival, (1..60).step_by(2)))).unwrap();

    let releases =
        guards.into_iter().zip(1..).map(|(guard, turn)| world.after(turn * 200 * MS, || drop(guard)));
    world.within(HOUR, join(Lock::acquire_each(numbered(&client, 0..60)), join_all(releases))).0.unwrap();

    let rounds = client.arrivals(Op::Acquire).len();
    assert!(rounds <= 4 * 60, "{rounds}");
}

const SINGLE_ATTEMPTS: [fn(Lock) -> Lock; 2] =
    [|lock| lock.retries(0), |lock| lock.wait_at_most(Duration::ZERO)];

/// Runs a call in which `002` is busy. Returns the attempts in its error, and the requests on the
/// node.
fn attempts_and_requests(numbers: std::ops::Range<usize>, option: fn(Lock) -> Lock) -> (u32, usize) {
    let world = World::new(1);
    let client = distant(&world);
    let _held = world.acquire(&world.client(), "002", 30 * SECOND);

    let locks: Vec<_> = numbered(&client, numbers).into_iter().map(option).collect();
    let error = world.within(HOUR, Lock::acquire_each(locks)).unwrap_err();
    let AcquireError::Busy { attempts, .. } = error else { panic!("{error}") };
    (attempts, client.arrivals(Op::Acquire).len())
}

#[test]
fn busy_name_gets_no_additional_attempt() {
    let earlier_names = 2;
    for option in SINGLE_ATTEMPTS {
        assert_eq!(attempts_and_requests(0..5, option), (1, earlier_names + 1));
    }

    let (_, requests_alone) = attempts_and_requests(2..3, |lock| lock.retries(2));
    assert_eq!(attempts_and_requests(0..5, |lock| lock.retries(2)), (3, earlier_names + requests_alone));
}

#[test]
fn failing_single_attempt_leaves_later_names_to_others() {
    for option in SINGLE_ATTEMPTS {
        let world = World::new(3);
        let far = distant(&world);
        let near = world.client();
        let _held = world.acquire(&world.client(), "003", 30 * SECOND);

        let losing = Lock::acquire_all(numbered(&far, [0, 3, 4]).into_iter().map(option));
        let winning = async {
            // The second round of the far call has reached the nodes.
            world.sim.sleep(35 * MS).await;
            Lock::acquire_all(numbered(&near, [1, 2, 4]).into_iter().map(option)).await
        };

        let (lost, won) = world.within(SECOND, join(losing, winning));
        assert!(lost.unwrap_err().is_busy());
        assert_eq!(won.unwrap().len(), 3);
    }
}

#[test]
fn call_that_is_dropped_at_any_time_leaves_no_key_or_ticket() {
    for millis in (5..200).step_by(15) {
        let world = World::new(3);
        let client = distant(&world);
        let other = world.client();
        let guard = world.acquire(&other, "002", 30 * SECOND);

        let locks = numbered(&client, 0..6).into_iter().map(|lock| lock.hold_at_least(10 * SECOND));
        let call = async {
            let raced = select(Box::pin(Lock::acquire_all(locks)), world.sim.sleep(millis * MS)).await;
            assert!(matches!(raced, Either::Right(_)), "the call has ended within {millis} ms");
        };
        world.within(SECOND, join(call, world.after(120 * MS, || drop(guard))));

        // A key or a ticket would last far longer.
        world.within(100 * MS, Lock::acquire_each(numbered(&other, 0..6))).unwrap();
    }
}

#[test]
fn early_names_are_valid_after_a_wait_beyond_their_ttl() {
    // Without renewals, the early names expire and are acquired again.
    for renew_limit in [HOUR, Duration::ZERO] {
        let world = World::new(3);
        let client = distant(&world);
        let guard = world.acquire(&world.client(), "003", 30 * SECOND);

        let locks =
            numbered(&client, 0..6).into_iter().map(|lock| lock.ttl(2 * SECOND).renew_at_most(renew_limit));
        let (guards, ()) =
            world.within(HOUR, join(Lock::acquire_all(locks), world.after(5 * SECOND, || drop(guard))));

        let guards = guards.unwrap();
        assert!(guards.iter().all(|guard| guard.held().is_valid()));
        assert!((0..6).all(|number| world.holders(&name(number)) == 3));
    }
}

/// Releases `000` at many moments shortly before a limit of one second. The call must succeed, or
/// name it as busy.
fn assert_busy_at_the_limit(world: &World, rival: &Client, call: impl AsyncFn() -> Option<AcquireError>) {
    let mut errors = Vec::new();
    for millis in (900..1_000).step_by(7) {
        let guard = world.acquire(rival, "000", 30 * SECOND);
        errors.extend(world.within(HOUR, join(call(), world.after(millis * MS, || drop(guard)))).0);
        world.sim.advance(SECOND);
    }

    assert!(!errors.is_empty());
    for error in errors {
        assert!(matches!(&error, AcquireError::Busy { name, .. } if name.as_bytes() == b"000"), "{error}");
    }
}

#[test]
fn wait_that_rivals_used_up_is_busy() {
    let world = World::new(3);
    let client = distant(&world);
    let locks: Vec<_> = numbered(&client, 0..4).into_iter().map(|lock| lock.wait_at_most(SECOND)).collect();

    for rival in [&world.client(), &client] {
        assert_busy_at_the_limit(&world, rival, async || Lock::acquire_each(locks.clone()).await.err());
    }
}

#[test]
fn used_up_wait_is_busy_if_a_later_name_fails_first() {
    let world = World::new(3);
    let client = distant(&world);
    let slow = world.start(world.equal_links(40), |builder| builder.node_timeout(500 * MS).build());
    let mut locks = numbered(&client, [0, 1, 3]);
    locks.push(slow.locks.lock("002").wait_at_most(SECOND));

    assert_busy_at_the_limit(&world, &world.client(), async || Lock::acquire_each(locks.clone()).await.err());
}

#[test]
fn wait_that_rivals_used_up_in_one_group_is_busy() {
    let world = World::new(2);
    let (groups, clients) = world.changing_groups();
    clients.iter().for_each(|client| client.meets(&Fault::delay(10 * MS, 10 * MS)));
    let rival = world.start(vec![world.equal_links(10).remove(0)], |builder| builder.build());
    let lock = groups.lock("000").wait_at_most(SECOND);

    assert_busy_at_the_limit(&world, &rival, async || lock.acquire().await.err());
}

#[test]
fn outage_after_a_rival_is_unavailable() {
    let world = World::new(3);
    let client = distant(&world);
    let cut_off = distant(&world);
    cut_off.meets(&Fault::refuse());
    let guard = world.acquire(&world.client(), "a", 30 * SECOND);

    let call = Lock::acquire_each([client.locks.lock("a").wait_at_most(SECOND), cut_off.locks.lock("b")]);
    let error = world.within(HOUR, join(call, world.after(500 * MS, || drop(guard)))).0.unwrap_err();
    assert!(error.readiness().is_some(), "{error}");
}
