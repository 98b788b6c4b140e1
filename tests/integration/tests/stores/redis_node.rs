//! Behaviour specific to Redis, on real servers. `conformance` covers the common contract.
//!
//! Every future is polled by a plain executor outside any runtime.

mod access;
mod batches;
mod described;
mod echoes;
mod faults;
mod first_round_trip;
mod full;
mod idle_wakeups;
mod lost_scripts;
mod permissions;
mod persistence;
mod receipts;
mod refusals;
mod strangers;
mod together;
mod votes;

use std::sync::Arc;

use futures::executor::block_on;
use redlock::Protections;
use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::node::{Identity, Node, NodeError};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisServer, Reply};
use redlock_testkit::asking::{acquire, extend, is_granted, look, millis, name, owner, refusal, release};
use redlock_testkit::support::{CONNECT_TIMEOUT, redis_config};

/// Logs in with the documented permissions, and with a timeout that suits a busy machine.
fn config(server: &RedisServer) -> RedisConfig {
    redis_config(&server.url())
}

/// As the default user.
fn admin(server: &RedisServer) -> RedisConfig {
    redis_config(&server.admin_url())
}

fn start(config: RedisConfig) -> Arc<RedisNode> {
    RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap()
}

fn probe(config: RedisConfig) -> Result<Identity, NodeError> {
    block_on(start(config).probe())
}

fn connected(config: RedisConfig) -> Arc<RedisNode> {
    let node = start(config);
    block_on(Arc::clone(&node).probe()).unwrap();
    node
}

/// A new server, and a node for it that is connected.
fn server() -> (RedisServer, Arc<RedisNode>) {
    let server = RedisServer::start().unwrap();
    let node = connected(config(&server));
    (server, node)
}

/// Sends a command, and returns the reply as text.
fn say(server: &RedisServer, command: &[&str]) -> String {
    match server.command(command).unwrap() {
        Reply::Text(text) => text,
        Reply::Integer(number) => number.to_string(),
        Reply::Nil => String::new(),
        other => panic!("{command:?}: {other:?}"),
    }
}

/// The server's ids for the connections of nodes.
fn connections(server: &RedisServer) -> Vec<String> {
    let list = say(server, &["CLIENT", "LIST"]);
    let lines = list.lines().filter(|line| !line.contains("cmd=client"));
    lines.filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}
