//! Futures that are dropped at random points leave no keys, even on a node that is silent
//! meanwhile.

use std::time::Duration;

use futures::executor::block_on;
use futures::future::{Either, select};
use redlock::Instant;
use redlock::testing::real_env;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{LIMIT, assert_no_key_is_left, connect};

#[test]
#[ignore = "second tier: depends on chance"]
fn random_cancellation_leaves_no_keys() {
    let fleet = RedisFleet::start(5).unwrap();
    let (locks, env) = (connect(&fleet), real_env().unwrap());
    let mut dropped = 0;

    for round in 0..800 {
        match round {
            400 => fleet.server(4).pause().unwrap(),
            700 => fleet.server(4).resume().unwrap(),
            _ => {}
        }
        let lock = locks.lock(format!("lock-{}", round % 7));
        let mut random = [0; 8];
        env.fill_random(&mut random).unwrap();
        let patience = Duration::from_micros(u64::from_ne_bytes(random) % 2_000);
        let cycle = Box::pin(async { lock.acquire().await.unwrap().release().await });
        let limit = env.sleep_until(Instant::now().saturating_add(patience));
        dropped += usize::from(matches!(block_on(select(cycle, limit)), Either::Right(_)));
    }

    assert!(dropped > 0);
    assert_no_key_is_left(&fleet);

    // Dropped calls block nobody, and create no key later.
    drop(block_on(locks.lock("lock-0").try_acquire()).unwrap().unwrap());
    let report = block_on(locks.shutdown(LIMIT));
    assert_eq!((report.open_guards, report.unsettled), (0, 0));
    assert_no_key_is_left(&fleet);
}
