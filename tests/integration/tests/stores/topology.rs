//! Redis Sentinel and Redis Cluster as one node each, against real servers. A Cluster passes the
//! conformance suite. The scenarios `stale-sentinel` and `moved-slot` show why their safeguards are
//! needed.

mod advice;
mod announced;
mod clocks;
mod cluster;
mod deductions;
mod disagreement;
mod discovery;
mod forming;
mod isolation;
mod migration;
mod refused;
mod releases;
mod replicas;
mod seeds;
mod sentinel;
mod sentinels_down;
mod strangers;
mod succession;
mod switchover;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::node::{Effect, Identity, Node, NodeError, NodeErrorKind};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock::{AcquireError, Locks, Protections};
use redlock_testkit::asking::{
    Vote, acquisition, extend, from_now, is_granted, look, release, release_behind,
};
use redlock_testkit::support::{
    CONNECT_TIMEOUT, LIMIT, LONG, eventually, patient, redis_config, steady_cluster, steady_sentinels,
    with_timeouts,
};

use crate::every_store::diagnose;

/// A node that has begun to connect.
fn start(config: RedisConfig) -> Arc<dyn Node> {
    let (env, protections) = (real_env().unwrap(), Protections::default());
    let config = config.connect_timeout(CONNECT_TIMEOUT);
    match config.address().starts_with("cluster:") {
        true => RedisClusterNode::start(config, env, protections).unwrap(),
        false => RedisNode::start(config, env, protections).unwrap(),
    }
}

fn probe(config: RedisConfig) -> Result<Identity, NodeError> {
    block_on(start(config).probe())
}

#[track_caller]
fn connected(config: RedisConfig) -> Arc<dyn Node> {
    let node = start(config);
    block_on(Arc::clone(&node).probe()).unwrap();
    node
}

/// Locks that are kept on this one node, with a TTL that no test outlives, and without quarantines
/// of that length.
#[track_caller]
fn locks(config: RedisConfig) -> Locks {
    let builder = patient().restart_guard(false).ttl(LONG);
    block_on(builder.redis(config).build()).unwrap()
}

fn by_sentinels(sentinels: &RedisSentinels) -> RedisConfig {
    by_addresses(&sentinels.sentinel_addresses())
}

fn by_addresses(addresses: &[String]) -> RedisConfig {
    RedisConfig::sentinel(RedisSentinels::MASTER_NAME, addresses).unwrap()
}

fn of_cluster(cluster: &RedisCluster) -> RedisConfig {
    RedisConfig::cluster(cluster.addresses()).unwrap()
}

/// For each master of the Cluster, a name whose key it stores.
fn names(cluster: &RedisCluster) -> Vec<String> {
    let home = |name: &String| cluster.home(&format!("redlock:{name}")).unwrap();
    let all: Vec<_> =
        (0..64).map(|number| format!("name-{number}")).map(|name| (home(&name), name)).collect();
    (0..cluster.masters().len())
        .map(|master| all.iter().find(|(home, _)| *home == master).unwrap().1.clone())
        .collect()
}

/// With a TTL that no test outlives.
fn acquire(node: &Arc<dyn Node>, lock: &str, number: u8) -> Vote {
    redlock_testkit::asking::acquire(node, lock, number, 300_000)
}

#[track_caller]
fn acquire_eventually(node: &Arc<dyn Node>, lock: &str, number: u8) {
    eventually("it is granted", || is_granted(&acquire(node, lock, number)));
}

/// Makes a sentinel report this server as the master, whatever its role.
fn rename(sentinels: &RedisSentinels, index: usize, master: &RedisServer) {
    monitor(sentinels.sentinel(index), "127.0.0.1", master.port());
}

fn monitor(sentinel: &RedisServer, host: &str, port: u16) {
    sentinel.command(&["SENTINEL", "REMOVE", "mymaster"]).unwrap();
    sentinel.command(&["SENTINEL", "MONITOR", "mymaster", host, &port.to_string(), "2"]).unwrap();
}

/// Sends a command, whose words are separated by spaces, to every sentinel.
fn tell_sentinels(group: &RedisSentinels, command: &str) {
    for index in 0..3 {
        group.sentinel(index).command(&Vec::from_iter(command.split(' '))).unwrap();
    }
}

/// A sentinel closes all connections of the replica that it promotes, so a command can fail once.
fn info(server: &RedisServer, section: &str) -> String {
    let ask = || server.command(&["INFO", section]);
    ask().or_else(|_| ask()).unwrap().text().unwrap().to_owned()
}

fn run_id(server: &RedisServer) -> String {
    info(server, "server").lines().find_map(|line| line.strip_prefix("run_id:")).unwrap().to_owned()
}

/// Lets the sentinels read their servers' `INFO` ten times a second, instead of every ten seconds.
fn poll_often(group: &RedisSentinels) {
    tell_sentinels(group, "SENTINEL DEBUG INFO-PERIOD 100");
}

/// Creates the user `locker` with all permissions.
fn add_locker(server: &RedisServer) {
    server.command(&["ACL", "SETUSER", "locker", "on", ">pw", "~*", "&*", "+@all"]).unwrap();
}

/// How many connections the user `locker` has.
fn connections(server: &RedisServer) -> usize {
    let list = server.command(&["CLIENT", "LIST"]).unwrap();
    list.text().unwrap().lines().filter(|line| line.contains(" user=locker ")).count()
}

/// An address that nobody listens at.
fn nobody() -> String {
    let server = RedisServer::start().unwrap();
    server.address()
}

/// How often somebody has asked this server for the slots.
fn slot_queries(server: &RedisServer) -> u64 {
    let info = info(server, "commandstats");
    let Some((_, rest)) = info.split_once("cmdstat_cluster|slots:calls=") else { return 0 };
    rest.split(',').next().unwrap().parse().unwrap()
}

/// Sentinels that go on naming the old master after a promotion, because they cannot change a
/// server's role.
fn slow_sentinels() -> RedisSentinels {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    tell_sentinels(&group, "SENTINEL SET mymaster rename-command SLAVEOF ECHO");
    await_replicas(group.server(0), 2);
    group
}

/// Lets the first of the slow sentinels promote a replica.
fn allow_failover(group: &RedisSentinels) {
    let command = ["SENTINEL", "SET", "mymaster", "rename-command", "SLAVEOF", "SLAVEOF"];
    group.sentinel(0).command(&command).unwrap();
}

fn await_replicas(master: &RedisServer, count: usize) {
    eventually("the replicas follow", || {
        let info = info(master, "replication");
        info.matches("state=online").count() == count && info.matches("state=").count() == count
    });
}

/// Promotes the first replica, and waits until its master has lost it.
fn promote_replica(group: &RedisSentinels) {
    group.server(1).promote().unwrap();
    await_replicas(group.server(0), 1);
}

fn kill_replicas(group: &RedisSentinels, count: usize) {
    (1..=count).for_each(|index| group.server(index).kill());
    await_replicas(group.server(0), 2 - count);
}

/// Each query has a connection of its own.
fn queries(sentinel: &RedisServer) -> u64 {
    let stats = info(sentinel, "stats");
    let (_, rest) = stats.split_once("total_connections_received:").unwrap();
    rest.lines().next().unwrap().trim().parse().unwrap()
}

/// Locks that each need a new proof that their master has no successor.
fn guarded(config: RedisConfig) -> Locks {
    block_on(patient().redis(config).ttl(LONG).max_ttl(LONG).renew_at_most(LONG / 2).init()).unwrap()
}

#[track_caller]
fn assert_grants_and_renews(locks: &Locks) {
    let guard = block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap();
    block_on(guard.extend()).unwrap();
    block_on(guard.release()).unwrap();
}

/// Checks that a lock is refused because the master may have a successor. Returns the message.
#[track_caller]
fn assert_lacks_proof(locks: &Locks) -> String {
    let error = block_on(locks.lock("job").try_acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("may have been replaced"), "{error}");
    error.to_string()
}
