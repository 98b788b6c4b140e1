//! A lock whose TTL is close to the longest one gives up some validity, instead of waiting for a
//! new proof that its master has no successor.

use std::net::Ipv4Addr;

use futures::future::{join, join_all};
use redlock::Instant;
use redlock_testkit::network::{Network, SentinelGroup};

use super::*;

fn with_longest_ttl(config: RedisConfig) -> Locks {
    block_on(patient().redis(config).ttl(LONG).max_ttl(LONG).init()).unwrap()
}

/// Cuts the master off from everything but its clients. Returns the earliest time at which a
/// successor could grant a lock.
fn isolate(group: &RedisSentinels, quarantine: Duration) -> Instant {
    for server in group.servers().skip(1).chain((0..3).map(|index| group.sentinel(index))) {
        server.pause().unwrap();
    }
    Instant::now().saturating_add(quarantine)
}

#[test]
fn lock_asks_no_sentinel_unless_it_needs_all_of_the_longest_ttl() {
    const LOCKS: u64 = 200;
    let group = slow_sentinels();

    for (connect, ttl) in [(with_longest_ttl as fn(_) -> _, LONG), (guarded, LONG / 2)] {
        let locks = connect(by_sentinels(&group));
        let before = queries(group.sentinel(0));

        for number in 0..LOCKS {
            drop(block_on(locks.lock(format!("{number}-{ttl:?}")).ttl(ttl).acquire()).unwrap());
        }

        // Only the regular polls remain, a few seconds apart.
        let asked = queries(group.sentinel(0)) - before;
        assert!(asked < LOCKS / 10, "{asked} queries with a TTL of {ttl:?}");
    }
}

#[test]
fn distant_servers_grant_although_a_new_proof_would_come_too_late() {
    // A grant takes two round trips. The node timeout allows three, and a new proof takes more.
    const ONE_WAY: Duration = Duration::from_millis(700);
    let group = slow_sentinels();
    kill_replicas(&group, 1);
    let network = Network::start_with_sentinels(Ipv4Addr::LOCALHOST, &SentinelGroup::of(&group), 1).unwrap();
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, network.reached_at(0)).unwrap();
    let locks = with_longest_ttl(config);
    drop(block_on(locks.lock("near").wait_at_most(LIMIT).acquire()).unwrap());

    network.proxy(0, 0).delay(Some(ONE_WAY..ONE_WAY + Duration::from_millis(1)), 1);

    assert!(block_on(locks.lock("far").try_acquire()).unwrap().is_some());
}

#[test]
fn isolated_master_grants_only_what_its_proof_covers() {
    const DELAY: Duration = Duration::from_secs(20);
    let group = slow_sentinels();
    let locks = with_longest_ttl(by_sentinels(&group));
    let successor_grants_at = isolate(&group, LONG);

    // Without a deduction, the drift allowance alone would keep an early lock within the bound.
    eventually("the proof is older than that allowance", || {
        Instant::now().saturating_add(LONG - LONG / 75) > successor_grants_at
    });

    let plain = block_on(locks.lock("plain").try_acquire()).unwrap().unwrap();
    assert!(plain.valid_until() < successor_grants_at);
    assert_eq!(plain.ttl().get(), LONG);
    plain.step(LONG / 2).unwrap().done();

    let delayed = locks.lock("delayed").ttl(LONG - DELAY).takeover_delay(DELAY);
    let delayed = block_on(delayed.try_acquire()).unwrap().unwrap();
    assert!(delayed.valid_until().saturating_add(DELAY) < successor_grants_at);
}

#[test]
fn calls_that_rely_on_the_whole_time_still_need_a_new_proof() {
    let group = slow_sentinels();
    let locks = with_longest_ttl(by_sentinels(&group));

    // A user's wrapper around such a node could build its own grant, and so lose the deduction.
    let node = start(by_sentinels(&group).restart_guard(true));
    let with_own_node = block_on(patient().node(node).ttl(LONG).max_ttl(LONG).init()).unwrap();
    drop(block_on(with_own_node.lock("before").acquire()).unwrap());

    let held = block_on(locks.lock("held").acquire()).unwrap();
    isolate(&group, LONG);

    let attempts = join_all([
        locks.lock("kept").hold_at_least(LONG).try_acquire(),
        locks.lock("limited").renew_at_most(Duration::ZERO).try_acquire(),
        with_own_node.lock("after").try_acquire(),
    ]);
    let (attempts, extended) = block_on(join(attempts, held.extend()));

    let errors = attempts.into_iter().map(|attempt| attempt.unwrap_err().to_string());
    for error in errors.chain([extended.unwrap_err().to_string()]) {
        assert!(error.contains("may have been replaced"), "{error}");
    }
}

#[test]
fn renewal_on_an_isolated_master_gains_only_what_its_proof_covers() {
    // The renewal starts after 8 to 10 s, so a whole TTL would outlast the quarantine.
    const TTL: Duration = Duration::from_secs(30);
    const MAX_TTL: Duration = Duration::from_secs(37);
    let group = slow_sentinels();
    let locks = block_on(patient().redis(by_sentinels(&group)).ttl(TTL).max_ttl(MAX_TTL).init()).unwrap();
    let _with_new_proof = block_on(locks.lock("other").hold_at_least(MAX_TTL).acquire()).unwrap();
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    let first_end = guard.valid_until();
    let successor_grants_at = isolate(&group, MAX_TTL);

    eventually("the lock is renewed", || guard.valid_until() > first_end);

    assert!(guard.valid_until() < successor_grants_at);
}

/// A renewal waits for the replica for longer than its leeway, and only then needs a new proof.
#[test]
#[ignore = "second tier: needs real time"]
fn hung_replica_fails_no_renewal() {
    let group = slow_sentinels();
    let locks = block_on(Locks::builder().redis(by_sentinels(&group)).init()).unwrap();
    let acquire = |number: u32| {
        std::thread::sleep(Duration::from_millis(100));
        block_on(locks.lock(number.to_string()).takeover_delay(Duration::from_secs(20)).acquire()).unwrap()
    };
    let guards: Vec<_> = (0..20).map(acquire).collect();

    for _ in 0..3 {
        group.server(1).pause().unwrap();
        let ends: Vec<_> = guards.iter().map(|guard| guard.valid_until()).collect();
        eventually("all locks are renewed", || {
            guards.iter().for_each(|guard| assert!(guard.renewal_error().is_none(), "{guard:?}"));
            guards.iter().zip(&ends).all(|(guard, &end)| guard.valid_until() > end)
        });
        group.server(1).resume().unwrap();
        await_replicas(group.server(0), 2);
    }
}
