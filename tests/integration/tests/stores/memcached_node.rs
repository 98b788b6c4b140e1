//! Behaviour specific to memcached, on real servers. `conformance` covers the common contract, and
//! the scenarios cover a quorum under faults.
//!
//! Every future is polled by a plain executor outside any runtime.

mod addresses;
mod counters;
mod due;
mod evicting;
mod full;
mod link;
mod memory;
mod periods;
mod posing;
mod revoking;
mod stopped;
mod votes;

use std::sync::Arc;

use futures::executor::block_on;
use redlock::Protections;
use redlock::backend::memcached::{MemcachedConfig, MemcachedNode};
use redlock::node::{Node, NodeError, RefusalReason};
use redlock::testing::real_env;
use redlock::testing::servers::MemcachedServer;
use redlock_testkit::asking::{acquire, extend, is_granted, look, millis, refusal, release};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{CONNECT_TIMEOUT, LIMIT, eventually, poll};

/// A configuration without the restart guard, as for sharing locks with due.
fn config(server: &MemcachedServer) -> MemcachedConfig {
    MemcachedConfig::from_url(&server.url()).unwrap().restart_guard(false).connect_timeout(CONNECT_TIMEOUT)
}

fn start(config: MemcachedConfig) -> Arc<MemcachedNode> {
    MemcachedNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

fn probe(config: MemcachedConfig) -> Result<Arc<MemcachedNode>, NodeError> {
    probed(start(config))
}

fn probed(node: Arc<MemcachedNode>) -> Result<Arc<MemcachedNode>, NodeError> {
    // A node connects again if a stall has delayed its first reading of the server's clock.
    let was_slow = |error: &NodeError| error.detail.contains("to report its time");
    poll(LIMIT, || block_on(Arc::clone(&node).probe()), |probed| !probed.as_ref().is_err_and(was_slow))
        .map(|_| node)
}

/// A connected node whose clocks the test can move.
fn moved_node(config: MemcachedConfig, env: &Arc<MovedEnv>) -> Arc<MemcachedNode> {
    probed(MemcachedNode::start(config, env.clone(), Protections::default()).unwrap()).unwrap()
}

/// A new server, and a node for it that is connected.
fn server() -> (MemcachedServer, Arc<MemcachedNode>) {
    let server = MemcachedServer::start().unwrap();
    let node = probe(config(&server)).unwrap();
    (server, node)
}

/// Sends one line, and returns the reply up to a line ending.
fn ask(server: &MemcachedServer, line: &str) -> String {
    server.talk(&format!("{line}\r\n"), "\r\n").unwrap()
}

/// Stores an item without an expiry.
fn store(server: &MemcachedServer, key: &str, value: &str) {
    let answer = ask(server, &format!("set {key} 0 0 {}\r\n{value}", value.len()));
    assert_eq!(answer, "STORED\r\n");
}

/// The remaining TTL of an item in seconds, or -1 if it has no expiry.
fn left(server: &MemcachedServer, key: &str) -> Option<i64> {
    let answer = ask(server, &format!("mg {key} t"));
    answer.trim().strip_prefix("HD t").map(|left| left.parse().unwrap())
}

/// The end of an item, in the server's seconds.
fn end(server: &MemcachedServer, key: &str) -> u64 {
    loop {
        let time = stat(server, "time");
        let left = left(server, key).unwrap();
        if stat(server, "time") == time {
            return time.saturating_add_signed(left);
        }
    }
}

/// One of the lines that begin with `STAT`.
fn stat(server: &MemcachedServer, name: &str) -> u64 {
    let stats = server.talk("stats\r\n", "END\r\n").unwrap();
    let line = stats.lines().find_map(|line| line.strip_prefix(&format!("STAT {name} ")));
    line.unwrap().trim().parse().unwrap()
}
