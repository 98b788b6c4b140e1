//! A host name that has several addresses when a client starts.

use std::io::Read as _;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Instant;

use redlock::BuildError;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::{MemcachedServer, RedisCluster};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{Certificates, LIMIT, balancer, fake_server};

use super::dead_ends::{BlackHole, closed_port};
use super::*;

on_stores! {
    refusal_lasts_until_the_name_leads_to_one_server: [redis, memcached],
    one_server_with_two_addresses_is_accepted: [redis, memcached],
    address_that_refuses_connections_costs_no_wait: [redis, memcached],
    silent_addresses_cost_one_node_timeout: [redis, memcached],
    reconnect_asks_no_other_address: [redis, memcached],
    name_of_all_members_is_accepted: [sentinel, cluster],
}

const REDIS: &str = "redis://node.test";

fn resolving(builder: LocksBuilder, addresses: &[String]) -> LocksBuilder {
    let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
    builder.env(Resolver::new(&addresses))
}

/// Another address of the same server.
fn alias(server: &Running) -> String {
    balancer(vec![server.address.clone()]).to_string()
}

/// Checks both orders of the addresses, and the report that `doctor` shows.
#[track_caller]
fn assert_refused(builder: impl Fn() -> LocksBuilder, [one, other]: [String; 2]) {
    let mut messages = Vec::new();
    for addresses in [[one.clone(), other.clone()], [other.clone(), one.clone()]] {
        let error = block_on(resolving(builder(), &addresses).build()).unwrap_err();
        let BuildError::Misconfigured { nodes } = error else { panic!("{error}") };
        messages.push(nodes[0].detail.clone());
    }

    let message = &messages[0];
    assert_eq!(*message, messages[1]);
    for part in ["host name node.test", &one, &other, "lead to different", "stop every client"] {
        assert!(message.contains(part), "{message}");
    }
    assert!(!message.contains("secret"), "{message}");

    let builder = resolving(builder(), &[one, other]);
    let report = block_on(builder.preflight(&[node(&builder)])).unwrap();
    assert!(report.findings().iter().any(|found| found.text() == message), "{report}");
}

#[track_caller]
fn assert_locks(builder: LocksBuilder, addresses: &[String]) {
    block_on(hold(resolving(builder, addresses)).release()).unwrap();
}

#[test]
fn name_of_two_masters_is_refused_for_a_restricted_user() {
    let servers = [(); 2].map(|()| RedisServer::start().unwrap());
    servers.iter().for_each(|server| set_password(server, "secret"));

    assert_refused(|| client(REDIS).login("locker", "secret"), servers.each_ref().map(RedisServer::address));

    for server in &servers {
        let log = server.command(&["ACL", "LOG"]).unwrap();
        assert!(!format!("{log:?}").contains("locker"), "{log:?}");
    }
}

#[test]
fn name_of_two_masters_is_refused_with_tls() {
    let files = Certificates::for_server("node.test");
    let servers = [(); 2].map(|()| stores::redis().start_with_tls(&files, true));

    let builder = || client(REDIS).tls(files.mutual());
    assert_refused(builder, servers.each_ref().map(|server| server.address.clone()));
}

#[test]
fn name_of_two_memcached_is_refused() {
    let servers = [(); 2].map(|()| MemcachedServer::options().user("locker", "secret").start().unwrap());

    for has_guard in [false, true] {
        let builder = || client("memcached://locker:secret@node.test").restart_guard(has_guard);
        assert_refused(builder, servers.each_ref().map(MemcachedServer::address));
    }
}

fn refusal_lasts_until_the_name_leads_to_one_server(store: Store) {
    let [one, other] = [(); 2].map(|()| store.start());
    let resolver = Resolver::new(&[&one.address, &other.address]);
    let node = node(&client_at(store, "node.test").env(resolver.clone()));

    // Each further attempt looks the name up again.
    resolver.set_and_wait(&[&one.address, &other.address]);
    assert_eq!(probe(&node).unwrap_err().kind, NodeErrorKind::Foreign);

    resolver.set(&[&other.address]);
    eventually("the node is accepted", || probe(&node).is_ok());
    assert_locks(client_at(store, &other.address), &[]);
}

fn one_server_with_two_addresses_is_accepted(store: Store) {
    let server = store.start();
    let addresses = [server.address.clone(), alias(&server)];
    let builder = client_at(store, "node.test");

    assert_locks(builder.clone(), &addresses);

    drop(block_on(resolving(builder.clone().restart_guard(true), &addresses).init()).unwrap());
    assert_locks(builder, &addresses);
}

#[test]
fn servers_that_cannot_grant_this_client_a_lock_are_no_rivals() {
    let master = RedisServer::start().unwrap();
    let port = master.port().to_string();
    let replica = RedisServer::options().args(["--replicaof", "127.0.0.1", &port]).start().unwrap();
    let locked = RedisServer::start().unwrap();
    locked.command(&["ACL", "SETUSER", "default", "off"]).unwrap();
    let cluster = RedisCluster::start(1).unwrap();

    let addresses = [master.address(), replica.address(), locked.address(), cluster.addresses().remove(0)];
    assert_locks(client(REDIS), &addresses);
}

/// `localhost` is such a name if the server listens on only one of 127.0.0.1 and ::1.
fn address_that_refuses_connections_costs_no_wait(store: Store) {
    let server = store.start();
    let closed = closed_port();
    let closed = closed.local_addr().unwrap().to_string();
    let builder = client_at(store, "node.test").node_timeout(LIMIT).connect_timeout(LIMIT);

    let started = Instant::now();
    assert_locks(builder.clone(), &[server.address.clone(), closed.clone()]);
    assert_locks(builder, &[closed, server.address.clone()]);
    assert!(started.elapsed() < LIMIT);
}

fn silent_addresses_cost_one_node_timeout(store: Store) {
    let server = store.start();
    let silent = BlackHole::new();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses =
        [server.address.clone(), silent.address.clone(), frozen.local_addr().unwrap().to_string()];
    let builder = client_at(store, "node.test").node_timeout(Duration::from_secs(1)).connect_timeout(LIMIT);

    let started = Instant::now();
    probe(&node(&resolving(builder, &addresses))).unwrap();
    assert!(started.elapsed() < LIMIT / 2);
}

fn reconnect_asks_no_other_address(store: Store) {
    let server = store.start();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    other.set_nonblocking(true).unwrap();

    // The first address accepts connections during the restart too, so no other one is needed.
    let first = alias(&server);
    let resolver = Resolver::new(&[&first]);
    let node = node(&client_at(store, "node.test").env(resolver.clone()));
    let before = node.incarnation().unwrap();

    resolver.set(&[&first, &other.local_addr().unwrap().to_string()]);
    server.servers.restart().unwrap();

    eventually("it has reconnected", || node.incarnation().is_some_and(|now| now != before));
    assert!(other.accept().is_err());
}

#[test]
fn other_address_gets_no_password_without_a_valid_certificate() {
    let files = Certificates::for_server("node.test");
    let server = RedisServer::options().tls(files.server(false)).start().unwrap();
    set_password(&server, "secret");
    let other_files = Certificates::for_server("node.test");
    let untrusted = RedisServer::options().tls(other_files.server(false)).start().unwrap();

    let (sender, received) = mpsc::channel();
    let plain = fake_server(move |mut stream| {
        let mut bytes = vec![0; 4_096];
        let length = stream.read(&mut bytes).unwrap();
        let _ = sender.send(bytes[..length].to_vec());
    });

    let builder = client("rediss://node.test").login("locker", "secret").tls(files.trusting());
    assert_locks(builder, &[tls_address(&server), tls_address(&untrusted), plain.to_string()]);

    let bytes = received.recv_timeout(LIMIT).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains("secret"));
    let commands = untrusted.command(&["INFO", "commandstats"]).unwrap();
    assert!(!commands.text().unwrap().contains("cmdstat_auth"), "{commands:?}");
}

fn name_of_all_members_is_accepted(store: Store) {
    let running = store.start();
    assert_locks(client_at(store, "node.test"), &running.servers.addresses());
}
