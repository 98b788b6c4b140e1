//! Prepares fleets of Redis servers, and reads their keys.

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisCluster, RedisFleet, RedisSentinels, RedisServer};

use super::eventually;
use crate::servers::configure_sentinels;

/// Servers whose user may lock under this prefix.
pub fn start_for_prefix(count: usize, prefix: &str) -> RedisFleet {
    let rights = RedisConfig::new("localhost").prefix(prefix).restart_guard(true).acl_rule();
    RedisFleet::start_with(count, &RedisServer::options().rights(rights)).unwrap()
}

/// Servers whose clocks run at a tenth of the real rate. An entry of a wait queue lasts 20 s there
/// instead of 2 s.
pub fn start_with_slow_clocks(count: usize) -> RedisFleet {
    let fleet =
        RedisFleet::start_with(count, &RedisServer::options().clock_shim(crate::clock_shim())).unwrap();
    fleet.iter().for_each(|server| server.slew_clock(-900_000).unwrap());
    fleet
}

/// Keeps the members from taking a stall or a step of a clock for a failure.
pub fn steady_cluster(cluster: RedisCluster) -> RedisCluster {
    for member in cluster.masters().chain(cluster.replica()) {
        member.command(&["CONFIG", "SET", "cluster-node-timeout", "3600000"]).unwrap();
    }
    cluster
}

/// Keeps the sentinels from taking a stall for a failure.
pub fn steady_sentinels(group: RedisSentinels) -> RedisSentinels {
    configure_sentinels(&group, "down-after-milliseconds", "3600000").unwrap();
    group
}

/// Waits until no lock is left on any server that runs. Paused ones must have been resumed.
#[track_caller]
pub fn assert_no_key_is_left(fleet: &RedisFleet) {
    eventually("no key is left on any server", || {
        fleet.iter().filter(|server| server.is_running()).all(|server| lock_keys(server).is_empty())
    });
}

/// The keys of a server that are locks, sorted; the counters beside them stay for a while.
pub fn lock_keys(server: &RedisServer) -> Vec<String> {
    server.lock_keys().unwrap()
}

/// How many of the servers that answer have this key.
pub fn servers_with(fleet: &RedisFleet, key: &str) -> usize {
    let has = |server: &&RedisServer| {
        server.is_running()
            && !is_paused(server)
            && server.command(&["EXISTS", key]).unwrap().integer() == Some(1)
    };
    fleet.iter().filter(has).count()
}

/// Whether the process is paused (SIGSTOP).
pub fn is_paused(server: &RedisServer) -> bool {
    server.pid().and_then(crate::child::state) == Some('T')
}
