//! Servers that are full, and servers that only use more than `maxmemory`.

use redlock::testing::servers::{RedisCluster, RedisServer};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::steady_cluster;

use super::{assert_locks_work, assert_outage_is_reported};
use crate::support::{eventually, info, info_number, set};

const LIMIT: u64 = 16 << 20;
const CACHE: &str = "allowEviction = true";
const CLUSTER: &str = "allowEviction = true\ncluster = true";

on_every_redis!(
    full_server_fails_wait_and_doctor,
    full_server_is_found_without_the_test_write,
    each_full_master_of_a_cluster_fails_wait_and_doctor,
    buffer_for_a_stalled_replica_is_not_full_memory,
    full_cache_with_a_replica_grants_locks,
    cluster_of_full_caches_grants_locks,
);

fn limit_memory(server: &RedisServer, policy: &str) {
    set(server, "maxmemory-policy", policy);
    set(server, "maxmemory", &LIMIT.to_string());
}

/// Writes three times the limit in values with a TTL, to this many keys.
fn write_pages(server: &RedisServer, tag: &str, keys: u64) {
    const SIZE: u64 = 256 << 10;

    let value = "x".repeat(usize::try_from(SIZE).unwrap());
    for number in 0..3 * LIMIT / SIZE {
        server.command(&["SET", &format!("{{{tag}}}{}", number % keys), &value, "EX", "3600"]).unwrap();
    }
}

/// Returns a master, and its replica, which has stopped reading.
fn master_with_stalled_replica(redis: RedisKind) -> [RedisServer; 2] {
    let master = redis.options().arg("--repl-diskless-sync-delay", "0").start().unwrap();
    let port = master.port().to_string();
    let replica = redis.options().args(["--replicaof", "127.0.0.1", &port]).start().unwrap();
    eventually("the replica is in sync", || info(&master).contains("state=online"));

    set(&master, "repl-timeout", "3600");
    replica.pause().unwrap();
    [master, replica]
}

fn full_server_fails_wait_and_doctor(redis: RedisKind) {
    let server = redis.options().start().unwrap();

    for policy in ["noeviction", "volatile-lru"] {
        set(&server, "maxmemory-policy", policy);
        set(&server, "maxmemory", "1");

        assert_outage_is_reported(&server.url(), CACHE, "memory is full");
    }
}

/// The check does not write to its key while a lock has that name.
fn full_server_is_found_without_the_test_write(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    server.command(&["SET", "redlock:preflight", "held"]).unwrap();

    set(&server, "maxmemory", "1");

    assert_outage_is_reported(&server.url(), "", "memory is full");
}

/// The test write reaches only the master that has its key.
fn each_full_master_of_a_cluster_fails_wait_and_doctor(redis: RedisKind) {
    let cluster = steady_cluster(RedisCluster::start_with(2, &redis.options()).unwrap());
    let url = cluster.master(0).admin_url();

    for master in cluster.masters() {
        for policy in ["noeviction", "volatile-lru"] {
            set(master, "maxmemory-policy", policy);
            set(master, "maxmemory", "1");

            assert_outage_is_reported(&url, CLUSTER, "memory is full");
            set(master, "maxmemory", "0");
        }
    }
}

fn buffer_for_a_stalled_replica_is_not_full_memory(redis: RedisKind) {
    let [master, _replica] = master_with_stalled_replica(redis);
    limit_memory(&master, "noeviction");

    write_pages(&master, "page", 1);

    let report = assert_locks_work(&master.url(), "");
    assert!(!report.stdout.contains("(maxmemory)"), "{report}");
    assert!(info_number(&master, "used_memory") > LIMIT);
}

fn full_cache_with_a_replica_grants_locks(redis: RedisKind) {
    let [master, _replica] = master_with_stalled_replica(redis);
    limit_memory(&master, "volatile-lru");

    write_pages(&master, "page", u64::MAX);

    assert_locks_work(&master.url(), CACHE);
    assert!(info_number(&master, "evicted_keys") > 0);
    assert!(info_number(&master, "used_memory") > LIMIT);
}

fn cluster_of_full_caches_grants_locks(redis: RedisKind) {
    let cluster = steady_cluster(RedisCluster::start_with(2, &redis.options()).unwrap());

    for (index, master) in cluster.masters().enumerate() {
        let tag = (0..).map(|number| format!("tag{number}")).find(|tag| cluster.home(tag).unwrap() == index);
        limit_memory(master, "volatile-lru");
        write_pages(master, &tag.unwrap(), u64::MAX);
    }

    assert_locks_work(&cluster.master(0).admin_url(), CLUSTER);
    assert!(cluster.masters().all(|master| info_number(master, "evicted_keys") > 0));
}
