//! A healthy master behind sentinels serves while its replicas fail, lag or are distant.

use futures::FutureExt as _;
use futures::future::join_all;
use redlock_testkit::asking::millis;
use redlock_testkit::network::{Network, Protocol};

use super::*;

const TTL: u64 = 20_000;

/// The master loses both replicas, whose addresses still accept connections.
fn silence_replicas(group: &RedisSentinels) {
    group.servers().skip(1).for_each(|replica| replica.pause().unwrap());
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "replica"]).unwrap();
}

fn holder(config: RedisConfig) -> Arc<dyn Node> {
    let node = connected(config);
    assert!(is_granted(&acquire(&node, "a", 1)));
    node
}

#[track_caller]
fn assert_renews(node: &Arc<dyn Node>) {
    let vote = extend(node, "a", 1, TTL);
    assert!(is_granted(&vote), "{vote:?}");
}

#[test]
fn silent_replicas_fail_no_grant() {
    let group = slow_sentinels();
    let node = holder(by_sentinels(&group));

    group.sentinel(2).kill();
    silence_replicas(&group);

    assert_renews(&node);
    assert_renews(&connected(by_sentinels(&group)));
}

#[test]
fn silent_sentinel_clears_no_silent_replica() {
    let group = slow_sentinels();
    let node = holder(by_sentinels(&group));

    group.sentinel(2).pause().unwrap();
    silence_replicas(&group);
    let error = extend(&node, "a", 1, TTL).unwrap_err();
    assert!(error.detail.contains("a failover may be under way"), "{error}");

    group.sentinel(2).resume().unwrap();
    eventually("the lock is renewed", || is_granted(&extend(&node, "a", 1, TTL)));
}

#[test]
fn killed_replica_beside_a_hung_sentinel_fails_no_grant() {
    let group = slow_sentinels();
    let node = holder(by_sentinels(&group));

    group.sentinel(2).pause().unwrap();
    group.server(1).kill();
    await_replicas(group.server(0), 1);

    assert_renews(&node);
}

#[test]
fn report_of_a_sentinel_outweighs_a_refused_connection() {
    let group = slow_sentinels();
    let node = holder(by_sentinels(&group));
    let promoted = group.server(1);

    // To the client, a proxy that refuses connections looks the same.
    rename(&group, 0, promoted);
    promoted.kill();
    await_replicas(group.server(0), 1);

    let error = extend(&node, "a", 1, TTL).unwrap_err();
    assert!(error.detail.contains("a sentinel reports a promotion"), "{error}");
}

/// Pauses the first replica until its master reports a long lag, and returns a client that has seen
/// that lag.
fn holder_beside_a_hung_replica(group: &RedisSentinels) -> Arc<dyn Node> {
    let node = holder(by_sentinels(group));
    group.server(1).pause().unwrap();
    eventually("the replica lags by more than 10 s", || {
        let info = info(group.server(0), "replication");
        let mut lags = info.lines().filter_map(|line| line.split_once(",lag="));
        lags.any(|(_, lag)| lag.split(',').next().unwrap().parse::<u32>().unwrap() > 10)
    });

    assert!(is_granted(&acquire(&node, "b", 1)));
    node
}

#[test]
#[ignore = "second tier: needs real time"]
fn promotion_right_after_a_long_lag_stops_grants() {
    let group = slow_sentinels();
    let node = holder_beside_a_hung_replica(&group);
    let promoted = group.server(1);

    promoted.resume().unwrap();
    rename(&group, 0, promoted);
    promoted.promote().unwrap();
    await_replicas(group.server(0), 1);

    let vote = acquire(&node, "c", 2);
    assert!(vote.is_err(), "{vote:?}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn dropped_replica_beside_a_hung_sentinel_fails_no_grant() {
    let group = slow_sentinels();
    let node = holder_beside_a_hung_replica(&group);

    // The other replica connects again.
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "replica"]).unwrap();
    group.sentinel(2).pause().unwrap();
    await_replicas(group.server(0), 1);

    assert_renews(&node);
    assert!(is_granted(&acquire(&node, "c", 2)));
}

#[test]
fn client_keeps_only_the_connections_that_it_needs() {
    let group = slow_sentinels();
    let master = group.server(0);
    let sentinels = [0, 1, 2].map(|index| group.sentinel(index));
    add_locker(master);
    sentinels.into_iter().for_each(add_locker);

    let config = by_sentinels(&group).login("locker", "pw");
    let node = holder(config.sentinel_username("locker").sentinel_password("pw"));
    assert_eq!(connections(master), 1);
    eventually("none stays open to a sentinel", || sentinels.map(connections) == [0; 3]);

    group.server(1).pause().unwrap();
    assert_renews(&node);
    eventually("WAIT has a connection of its own", || connections(master) == 2);

    drop(node);
    eventually("both are closed", || connections(master) == 0);
}

#[test]
#[ignore = "second tier: needs real time, because a stall suspends the sentinels"]
fn one_sentinel_reveals_the_promotion_of_a_silent_replica() {
    let group = slow_sentinels();
    let node = holder(by_sentinels(&group));
    let leader = group.sentinel(0);
    leader.command(&["SENTINEL", "SET", "mymaster", "failover-timeout", "300000"]).unwrap();

    eventually("a sentinel begins", || group.fail_over().is_ok());
    eventually("it has chosen a replica", || {
        format!("{:?}", leader.command(&["SENTINEL", "MASTER", "mymaster"]).unwrap().texts())
            .contains("wait_promotion")
    });
    silence_replicas(&group);

    let error = extend(&node, "a", 1, TTL).unwrap_err();
    assert!(error.detail.contains("a sentinel reports a promotion"), "{error}");
}

#[test]
#[ignore = "second tier: needs real time, because a stall suspends the sentinels"]
fn successor_of_a_frozen_master_grants_at_once() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let old = group.server(0);
    let node = holder(by_sentinels(&group));
    assert_renews(&node);

    old.pause().unwrap();
    eventually("a sentinel begins", || group.fail_over().is_ok());
    eventually("all sentinels have switched", || group.master().is_some_and(|new| new.port() != old.port()));

    // A sentinel often shares the machine of the master.
    group.sentinel(2).pause().unwrap();
    assert_renews(&connected(by_sentinels(&group)));
}

#[test]
#[ignore = "second tier: needs real time"]
fn distant_replica_has_each_renewal_that_counts() {
    let group = slow_sentinels();
    let replica = group.server(1);
    let network = Network::start_for(Protocol::Bytes, &[group.server(0).address()], 1).unwrap();
    let address = network.proxy(0, 0).reached_at();
    let (host, port) = address.split_once(':').unwrap();
    replica.command(&["REPLICAOF", host, port]).unwrap();
    let node = holder(by_sentinels(&group));
    eventually("it follows through the proxy", || {
        replica.lock_keys().is_ok_and(|keys| keys == ["redlock:a"])
    });
    await_replicas(group.server(0), 2);

    network.proxy(0, 0).delay(Some(millis(300)..millis(301)), 1);
    for hours in 1..=3 {
        assert!(is_granted(&extend(&node, "a", 1, hours * 3_600_000)));
        let left = replica.command(&["TTL", "redlock:a"]).unwrap().integer().unwrap();
        assert_eq!(left.unsigned_abs().div_ceil(3_600), hours);
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn calls_pass_more_waiting_renewals_than_the_flow_control_admits() {
    let group = slow_sentinels();
    let locks = locks(by_sentinels(&group));
    let acquire = |index| block_on(locks.lock(format!("held-{index}")).acquire()).unwrap();
    let guards: Vec<_> = (0..200).map(acquire).collect();

    group.server(1).pause().unwrap();
    let mut renewals: Vec<_> = guards.iter().map(|guard| Box::pin(guard.extend())).collect();
    assert!(renewals.iter_mut().all(|renewal| renewal.now_or_never().is_none()));

    block_on(locks.lock("free").run(|_| async {})).unwrap();
    assert!(renewals.iter_mut().all(|renewal| renewal.now_or_never().is_none()));
    assert!(block_on(join_all(renewals)).iter().all(Result::is_ok));
}

/// Asserts that no holder reaches the largest advised margin within one TTL after the event.
fn assert_margin_holds(group: &RedisSentinels, ttl: Duration, event: impl FnOnce()) {
    const HOLDERS: u32 = 8;

    // Each holder has a client and a renewal time of its own.
    let mut holders = Vec::new();
    for index in 0..HOLDERS {
        let builder = Locks::builder().restart_guard(false).ttl(ttl).redis(by_sentinels(group));
        let locks = block_on(builder.build()).unwrap();
        let mut lock = locks.lock(format!("held-{index}"));
        if index % 2 == 1 {
            // A longer delay with a short TTL gets a warning.
            let delay = if ttl < millis(4_000) { ttl / 2 } else { millis(10_000) };
            lock = lock.takeover_delay(delay);
        }
        holders.push((block_on(lock.acquire()).unwrap(), locks));
        std::thread::sleep(ttl / 3 / HOLDERS);
    }

    event();

    let since = std::time::Instant::now();
    while since.elapsed() < ttl {
        let least = holders.iter().map(|(guard, _)| guard.remaining()).min().unwrap();
        assert!(least > ttl / 2, "{least:?} of {ttl:?} is left after {:?}", since.elapsed());
        std::thread::sleep(millis(5));
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn hanging_replica_stops_no_leader() {
    for ttl in [2_000, 4_000, 6_000] {
        let group = slow_sentinels();
        assert_margin_holds(&group, millis(ttl), || group.server(1).pause().unwrap());
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn killed_replica_beside_a_hung_sentinel_stops_no_leader() {
    for ttl in [1_500, 6_000] {
        let group = slow_sentinels();
        assert_margin_holds(&group, millis(ttl), || {
            group.sentinel(2).pause().unwrap();
            group.server(1).kill();
        });
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn planned_failover_stops_no_leader_with_a_ttl_of_ten_seconds() {
    let group = slow_sentinels();
    allow_failover(&group);

    assert_margin_holds(&group, millis(10_000), || {
        eventually("a sentinel begins", || group.fail_over().is_ok());
    });
    assert_ne!(group.master().unwrap().port(), group.server(0).port());
}
