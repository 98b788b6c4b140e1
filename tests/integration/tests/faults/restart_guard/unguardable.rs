//! A node that the restart guard cannot protect is refused until the guard is off.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::etcd::{EtcdConfig, EtcdNode};
use redlock::backend::file::{FileConfig, FileNode};
use redlock::backend::memcached::{MemcachedConfig, MemcachedNode};
use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::node::Node;
use redlock::testing::faulty::FaultyNode;
use redlock::testing::real_env;
use redlock::testing::servers::{EtcdEnsemble, MemcachedServer, RedisCluster, RedisServer};
use redlock::{BuildError, LocksBuilder, Protections};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{CONNECT_TIMEOUT, LIMIT, patient, redis_config, steady_cluster};

/// Checks that every way to connect fails with this cause, and that turning the guard off helps.
#[track_caller]
fn assert_needs_the_guard_off(builder: LocksBuilder, cause: &str) {
    for error in [
        builder.clone().build_blocking().unwrap_err(),
        builder.clone().init_blocking().unwrap_err(),
        block_on(builder.inspector()).unwrap_err(),
        block_on(builder.look()).unwrap_err(),
        block_on(builder.view(&[])).unwrap_err(),
    ] {
        assert!(matches!(error, BuildError::Unguardable { .. }), "{error}");
        assert!(error.to_string().contains(cause), "{error}");
        assert!(error.to_string().contains("restart_guard(false)"), "{error}");
    }

    let locks = builder.restart_guard(false).build_blocking().unwrap();
    assert!(locks.lock("a").wait_at_most(LIMIT).acquire().unwrap().is_valid());
}

#[track_caller]
fn assert_is_quarantined(node: Arc<dyn Node>) {
    let locks = patient().node(node).build_blocking().unwrap();
    let error = locks.lock("b").try_acquire().unwrap_err();
    assert!(error.to_string().contains("quarantine"), "{error}");
}

fn start_redis(config: RedisConfig) -> Arc<dyn Node> {
    RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

fn start_memcached(config: MemcachedConfig) -> Arc<dyn Node> {
    let config = config.connect_timeout(CONNECT_TIMEOUT);
    MemcachedNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

#[test]
fn started_redis_needs_the_guard_in_its_configuration() {
    let server = RedisServer::start().unwrap();
    let config = redis_config(&server.url());

    assert_needs_the_guard_off(patient().node(start_redis(config.clone())), "restart_guard(true)");
    assert_is_quarantined(start_redis(config.restart_guard(true)));
}

#[test]
fn wrapper_does_not_hide_a_missing_guard() {
    let server = RedisServer::start().unwrap();
    let wrapped = FaultyNode::new(start_redis(redis_config(&server.url())), real_env().unwrap());

    assert_needs_the_guard_off(patient().node(wrapped), "started without the guard");
}

#[test]
fn started_memcached_needs_the_guard_in_its_configuration() {
    let server = MemcachedServer::start().unwrap();
    let config = MemcachedConfig::from_url(&server.url()).unwrap();

    let unguarded = start_memcached(config.clone().restart_guard(false));
    assert_needs_the_guard_off(patient().node(unguarded), "restart_guard(true)");
    assert_is_quarantined(start_memcached(config.restart_guard(true)));
}

#[test]
fn started_etcd_is_refused_if_locks_outlast_its_quarantine() {
    let ensemble = EtcdEnsemble::start(1).unwrap();
    let config = EtcdConfig::from_url(&ensemble.url()).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let started = EtcdNode::start(config.clone(), real_env().unwrap(), Protections::default()).unwrap();
    let longer = || patient().max_ttl(Duration::from_secs(60));

    assert_needs_the_guard_off(longer().node(started.clone()), "LocksBuilder::etcd");
    for builder in [longer().etcd(config), patient().node(started)] {
        builder.build_blocking().unwrap().lock("b").acquire().unwrap().finish();
    }
}

#[test]
fn directory_must_be_added_by_its_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let config = FileConfig::new(directory.path());

    let started = FileNode::start(config.clone(), real_env().unwrap(), Protections::default()).unwrap();
    assert_needs_the_guard_off(patient().node(started), "LocksBuilder::file");

    let locks = patient().file(config).build_blocking().unwrap();
    assert!(locks.lock("b").try_acquire().unwrap().is_some());
}

#[test]
fn cluster_needs_the_guard_off() {
    let cluster = steady_cluster(RedisCluster::start(1).unwrap());
    let config = RedisConfig::cluster(cluster.addresses()).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let started =
        RedisClusterNode::start(config.clone(), real_env().unwrap(), Protections::default()).unwrap();

    for builder in
        [patient().redis(config), patient().nodes(cluster.addresses()).cluster(true), patient().node(started)]
    {
        assert_needs_the_guard_off(builder, "is a Redis Cluster");
    }
}

#[test]
fn sharded_memcached_needs_the_guard_off() {
    let servers = [(); 2].map(|()| MemcachedServer::start().unwrap());
    let config = MemcachedConfig::sharded(servers.each_ref().map(MemcachedServer::address)).unwrap();

    for builder in [patient().memcached(config.clone()), patient().node(start_memcached(config))] {
        assert_needs_the_guard_off(builder, "several addrs");
    }
}

#[test]
fn configuration_is_refused_before_any_node_connects() {
    let addresses = ["127.0.0.1:1", "127.0.0.1:2"];
    let cluster = RedisConfig::cluster(addresses).unwrap();
    let shards = MemcachedConfig::sharded(addresses).unwrap();
    let after_another = patient().nodes(["memcached://127.0.0.1:3"]).memcached(shards.clone());

    for builder in [patient().redis(cluster), patient().memcached(shards), after_another] {
        let env = MovedEnv::new();
        let error = builder.env(env.clone()).build_blocking().unwrap_err();

        assert!(matches!(error, BuildError::Unguardable { .. }), "{error}");
        assert_eq!(env.spawned(), 0, "{error}");
    }
}
