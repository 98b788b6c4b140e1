//! A Redis that begins to evict keys while clients use it.

use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::backend::redis::RedisNode;
use redlock::testing::real_env;
use redlock::testing::servers::RedisServer;
use redlock::{Locks, Protections};
use redlock_testkit::servers::Servers;
use redlock_testkit::support::{LIMIT, eventually, patient, redis_config};

use crate::every_store::Store;
use crate::preflight::{builder, set};

fn begin_to_evict(server: &RedisServer) {
    set(server, "maxmemory", "1gb");
    set(server, "maxmemory-policy", "volatile-lru");
}

fn try_lock(locks: &Locks) -> Result<(), String> {
    let guard = block_on(locks.lock("new").try_acquire()).map_err(|error| format!("{error:#}"))?;
    block_on(guard.unwrap().release()).unwrap();
    Ok(())
}

on_stores! {
    evicting_master_takes_no_new_locks: [redis, sentinel, cluster],
}

fn evicting_master_takes_no_new_locks(store: Store) {
    let running = store.start();
    let master = match &running.servers {
        Servers::Redis(fleet) => fleet.server(0),
        Servers::Sentinel(group) => group.server(0),
        Servers::Cluster(cluster) => cluster.master(1),
        _ => unreachable!("only Redis has this policy"),
    };
    let builder = store.add_node(patient(), &running.address).restart_guard(store.is_guarded);
    let locks = block_on(builder.ttl(Duration::from_secs(60)).init()).unwrap();
    let held = block_on(locks.lock("held").wait_at_most(LIMIT).acquire()).unwrap();

    begin_to_evict(master);
    assert!(block_on(locks.readiness()).needs_people());

    let error = try_lock(&locks).unwrap_err();
    for part in ["maxmemory-policy volatile-lru", "to noeviction", "allowEviction = true"] {
        assert!(error.contains(part), "{error}");
    }
    block_on(held.extend()).unwrap();
    block_on(held.release()).unwrap();
}

#[test]
#[ignore = "second tier: waits for the regular check"]
fn node_that_the_caller_has_started_is_checked_regularly() {
    let server = RedisServer::start().unwrap();
    let config = redis_config(&server.url()).restart_guard(false);
    let node = RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap();
    let locks = block_on(patient().restart_guard(false).node(node).build()).unwrap();
    try_lock(&locks).unwrap();

    begin_to_evict(&server);
    eventually("the client notices", || try_lock(&locks).is_err_and(|error| error.contains("volatile-lru")));
}

#[test]
fn noeviction_brings_new_locks_back_after_max_expiration() {
    const MAX_TTL: Duration = Duration::from_secs(3);
    let server = RedisServer::start().unwrap();
    let locks = block_on(builder([server.url()]).ttl(MAX_TTL).max_ttl(MAX_TTL).init()).unwrap();
    begin_to_evict(&server);
    assert!(!block_on(locks.readiness()).is_ready());

    let corrected_at = Instant::now();
    set(&server, "maxmemory-policy", "noeviction");
    assert!(!block_on(locks.readiness()).needs_people());

    drop(block_on(locks.lock("new").wait_at_most(LIMIT).acquire()).unwrap());
    assert!(corrected_at.elapsed() > MAX_TTL);
}

#[test]
fn allowed_eviction_and_a_policy_without_a_limit_cost_no_lock() {
    let server = RedisServer::start().unwrap();
    let strict = block_on(builder([server.url()]).init()).unwrap();
    let tolerant = block_on(builder([server.url()]).allow_eviction(true).init()).unwrap();

    set(&server, "maxmemory-policy", "allkeys-lru");
    assert!(block_on(strict.readiness()).is_ready());
    try_lock(&strict).unwrap();

    begin_to_evict(&server);
    assert!(block_on(tolerant.readiness()).is_ready());
    try_lock(&tolerant).unwrap();
}
