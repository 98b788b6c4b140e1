//! A quorum of different stores.

use std::time::Duration;

use redlock::node::NodeErrorKind;
use redlock::testing::servers::RedisFleet;
use redlock::{LockGuard, Locks, Obstacle, ObstacleKind};
use redlock_testkit::servers::{Layout, Options};

use super::*;

#[test]
fn tokens_rise_with_redis_or_etcd_down() {
    let redis = RedisFleet::start(2).unwrap();
    let ensemble = start_unsynced(1);
    let nodes: Vec<_> = redis.urls().into_iter().chain([ensemble.url()]).collect();
    // A Redis that was restarted would not vote for the longest TTL.
    let builder = patient().nodes(nodes).restart_guard(false);
    let locks = block_on(builder.ttl(millis(30_000)).build()).unwrap();

    let mut last = None;
    let mut turn = |when: &str| {
        let guard = block_on(locks.lock("a").wait_at_most(millis(20_000)).acquire()).unwrap();
        assert!(guard.fencing_token() > last, "{when}: {:?} after {last:?}", guard.fencing_token());
        last = guard.fencing_token();
        block_on(guard.release()).unwrap();
    };

    turn("with all");
    redis.server(0).kill();
    turn("without a Redis");
    redis.server(0).restart().unwrap();
    turn("with all again");
    ensemble.member(0).kill();
    turn("without etcd");
    ensemble.member(0).restart().unwrap();
    redis.server(1).kill();
    turn("with etcd again, without another Redis");
}

#[test]
fn quarantine_of_etcd_covers_a_max_ttl_that_is_read_from_redis() {
    let redis = RedisFleet::start(2).unwrap();
    let etcd = Options { ensemble_size: 1, ..Options::default() }.start(Layout::Etcd).unwrap();
    let nodes: Vec<_> = redis.urls().into_iter().chain([format!("etcd://{}", etcd.addresses()[0])]).collect();
    drop(block_on(patient().nodes(&nodes).max_ttl(millis(300_000)).init()).unwrap());
    etcd.flush().unwrap();

    let locks = block_on(patient().nodes(&nodes).max_ttl_from_nodes().build()).unwrap();
    let etcd_node = &locks.nodes()[2];
    block_on(Arc::clone(etcd_node).probe()).unwrap();
    let remaining = refusal(acquire(etcd_node, "a", 1, 1_000), RefusalReason::Quarantined);
    assert!(remaining > Some(millis(200_000)), "{remaining:?}");

    // The quarantine of a node that the program has started cannot be prolonged.
    let started = start(EtcdConfig::new(etcd.addresses()).unwrap());
    let error =
        block_on(patient().nodes(redis.urls()).node(started).max_ttl_from_nodes().build()).unwrap_err();
    assert!(error.to_string().contains("its quarantine lasts only 30 s"), "{error}");
}

/// A client with the default `maxExpiration`, which took a lock on two etcd clusters while the only
/// Redis was unreachable. That Redis is back now.
struct LateRedis {
    guard: LockGuard,
    locks: Locks,
    _servers: (RedisFleet, [EtcdEnsemble; 2]),
}

impl LateRedis {
    fn that_stores(max_ttl: Duration) -> Self {
        let redis = RedisFleet::start(1).unwrap();
        let ensembles = [start_unsynced(1), start_unsynced(1)];
        let nodes: Vec<_> = redis.urls().into_iter().chain(ensembles.iter().map(EtcdEnsemble::url)).collect();
        drop(block_on(patient().nodes(&nodes).max_ttl(max_ttl).init()).unwrap());

        redis.server(0).pause().unwrap();
        let locks = block_on(patient().nodes(&nodes).ttl(millis(30_000)).build()).unwrap();
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        redis.server(0).resume().unwrap();
        Self { guard, locks, _servers: (redis, ensembles) }
    }
}

fn is_about_a_clock(obstacle: &Obstacle) -> bool {
    matches!(&obstacle.kind, ObstacleKind::Failed(error) if error.kind == NodeErrorKind::Clock)
}

#[test]
fn lock_survives_the_return_of_the_only_redis() {
    let late = LateRedis::that_stores(millis(30_000));

    // A clock is judged only after the marker. This one has no others to be compared with.
    eventually("the client has accepted the marker", || {
        block_on(late.locks.readiness()).obstacles.iter().all(is_about_a_clock)
    });

    block_on(late.guard.extend()).unwrap();
    assert!(block_on(late.locks.lock("b").try_acquire()).unwrap().is_some());
}

#[test]
fn longer_max_ttl_on_a_late_redis_stops_new_locks_but_not_held_ones() {
    let late = LateRedis::that_stores(millis(300_000));

    eventually("the client has seen the marker", || !block_on(late.locks.readiness()).is_ready());

    let error = block_on(late.locks.lock("b").try_acquire()).unwrap_err();
    assert!(error.to_string().contains("its clients use maxExpiration = 300s"), "{error}");
    block_on(late.guard.extend()).unwrap();
}
