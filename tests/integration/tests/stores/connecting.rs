//! Connecting to every kind of server: host names, slow networks, and secrets that change.

mod builder;
mod dead_ends;
mod dns_outage;
mod moves;
mod passwords;
mod proxies;
mod resumption;
mod rotation;
mod same_server;
mod shared_names;
mod slow;
mod stalls;
mod tls;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Node, NodeError};
use redlock::testing::servers::RedisServer;
use redlock::{LockGuard, Locks, LocksBuilder};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::servers::Layout;
use redlock_testkit::support::{CONNECT_TIMEOUT, SHORT_TTL, eventually, patient, steady_cluster};

use crate::busy::Busy;
use crate::every_store::{Running, Store, gateways, stores};

/// A client of one node, with timeouts that suit a busy machine.
fn client(url: &str) -> LocksBuilder {
    without_nodes().nodes([url])
}

/// The same for a node of this store.
fn client_at(store: Store, address: &str) -> LocksBuilder {
    store.add_node(without_nodes(), address)
}

fn without_nodes() -> LocksBuilder {
    patient().restart_guard(false).ttl(Duration::from_secs(30))
}

fn hold(builder: LocksBuilder) -> LockGuard {
    let locks = block_on(builder.build()).unwrap();
    block_on(locks.lock("job").wait_at_most(Duration::from_secs(30)).acquire()).unwrap()
}

/// As [`hold`], on a connection that is kept busy.
fn hold_while_busy(server: &RedisServer, builder: LocksBuilder) -> (LockGuard, Busy) {
    let locks = block_on(builder.build()).unwrap();
    let busy = Busy::start(server, Arc::clone(&locks.nodes()[0]));
    (block_on(locks.lock("job").wait_at_most(Duration::from_secs(30)).acquire()).unwrap(), busy)
}

/// The builder's first node, after one attempt to connect.
fn node(builder: &LocksBuilder) -> Arc<dyn Node> {
    block_on(builder.look()).unwrap().remove(0)
}

fn probe(node: &Arc<dyn Node>) -> Result<Option<String>, NodeError> {
    block_on(Arc::clone(node).probe()).map(|identity| identity.instance)
}

#[track_caller]
fn assert_renews(guard: &LockGuard) {
    eventually("the lock is renewed", || block_on(guard.extend()).is_ok());
}

fn set_password(server: &RedisServer, password: &str) {
    server.command(&["ACL", "SETUSER", "locker", "resetpass", &format!(">{password}")]).unwrap();
}

fn cut_connections(server: &RedisServer) {
    server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
}

/// The ids of a user's connections, sorted.
fn connections(server: &RedisServer, user: &str) -> Vec<String> {
    let list = server.command(&["CLIENT", "LIST"]).unwrap();
    let field = format!("user={user}");
    let lines = list.text().unwrap().lines().filter(|line| line.split(' ').any(|other| other == field));
    let mut ids: Vec<_> = lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    ids.sort();
    ids
}

fn tls_address(server: &RedisServer) -> String {
    server.tls_url().unwrap().rsplit_once('@').unwrap().1.to_owned()
}
