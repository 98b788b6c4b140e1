//! A host name that has several addresses when a client starts.

use std::io::Read as _;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Instant;

use redlock::BuildError;
use redlock::backend::redis::RedisConfig;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::{MemcachedServer, RedisCluster, RedisSentinels};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{Certificates, LIMIT, balancer, fake_server, steady_sentinels};

use super::dead_ends::{BlackHole, closed_port};
use super::*;

const REDIS: &str = "redis://node.test";
const MEMCACHED: &str = "memcached://node.test";

fn resolving(builder: LocksBuilder, addresses: &[String]) -> LocksBuilder {
    let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
    builder.env(Resolver::new(&addresses))
}

/// Another address of the same server.
fn alias(address: String) -> String {
    balancer(vec![address]).to_string()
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
    let servers = [(); 2].map(|()| RedisServer::options().tls(files.server(true)).start().unwrap());

    assert_refused(|| client("rediss://node.test").tls(files.mutual()), servers.each_ref().map(tls_address));
}

#[test]
fn name_of_two_memcached_is_refused() {
    let servers = [(); 2].map(|()| MemcachedServer::options().user("locker", "secret").start().unwrap());

    for has_guard in [false, true] {
        let builder = || client("memcached://locker:secret@node.test").restart_guard(has_guard);
        assert_refused(builder, servers.each_ref().map(MemcachedServer::address));
    }
}

#[test]
fn refusal_lasts_until_the_name_leads_to_one_server() {
    let redis = [(); 2].map(|()| RedisServer::start().unwrap());
    let memcached = [(); 2].map(|()| MemcachedServer::start().unwrap());

    for (url, [one, other]) in [
        (REDIS, redis.each_ref().map(RedisServer::address)),
        (MEMCACHED, memcached.each_ref().map(MemcachedServer::address)),
    ] {
        let resolver = Resolver::new(&[&one, &other]);
        let node = node(&client(url).env(resolver.clone()));

        // Each further attempt looks the name up again.
        resolver.set_and_wait(&[&one, &other]);
        assert_eq!(probe(&node).unwrap_err().kind, NodeErrorKind::Foreign);

        resolver.set(&[&other]);
        eventually("the node is accepted", || probe(&node).is_ok());
        assert_locks(client(&url.replace("node.test", &other)), &[]);
    }
}

#[test]
fn one_server_with_two_addresses_is_accepted() {
    let redis = RedisServer::start().unwrap();
    assert_locks(client(REDIS), &[redis.address(), alias(redis.address())]);

    let memcached = MemcachedServer::start().unwrap();
    let addresses = [memcached.address(), alias(memcached.address())];
    drop(block_on(resolving(client(MEMCACHED).restart_guard(true), &addresses).init()).unwrap());
    assert_locks(client(MEMCACHED), &addresses);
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
#[test]
fn address_that_refuses_connections_costs_no_wait() {
    let redis = RedisServer::start().unwrap();
    let memcached = MemcachedServer::start().unwrap();
    let closed = closed_port();
    let closed = closed.local_addr().unwrap().to_string();

    let started = Instant::now();
    for (url, address) in [(REDIS, redis.address()), (MEMCACHED, memcached.address())] {
        let builder = || client(url).node_timeout(LIMIT).connect_timeout(LIMIT);
        assert_locks(builder(), &[address.clone(), closed.clone()]);
        assert_locks(builder(), &[closed.clone(), address]);
    }
    assert!(started.elapsed() < LIMIT);
}

#[test]
fn silent_addresses_cost_one_node_timeout() {
    let redis = RedisServer::start().unwrap();
    let memcached = MemcachedServer::start().unwrap();
    let silent = BlackHole::new();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();

    for (url, address) in [(REDIS, redis.address()), (MEMCACHED, memcached.address())] {
        let builder = client(url).node_timeout(Duration::from_secs(1)).connect_timeout(LIMIT);
        let addresses = [address, silent.address.clone(), frozen.local_addr().unwrap().to_string()];

        let started = Instant::now();
        probe(&node(&resolving(builder, &addresses))).unwrap();
        assert!(started.elapsed() < LIMIT / 2);
    }
}

#[test]
fn reconnect_asks_no_other_address() {
    let redis = RedisServer::start().unwrap();
    let memcached = MemcachedServer::start().unwrap();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    other.set_nonblocking(true).unwrap();

    let restarts: [(_, _, &dyn Fn()); 2] = [
        (REDIS, redis.address(), &|| redis.restart().unwrap()),
        (MEMCACHED, memcached.address(), &|| memcached.restart().unwrap()),
    ];
    for (url, address, restart) in restarts {
        // The first address accepts connections during the restart too, so no other one is needed.
        let first = alias(address);
        let resolver = Resolver::new(&[&first]);
        let node = node(&client(url).env(resolver.clone()));
        let before = node.incarnation().unwrap();

        resolver.set(&[&first, &other.local_addr().unwrap().to_string()]);
        restart();
        eventually("it has reconnected", || node.incarnation().is_some_and(|now| now != before));
        assert!(other.accept().is_err());
    }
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

#[test]
fn names_of_sentinels_and_of_cluster_members_are_accepted() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    assert_locks(without_nodes().redis(RedisConfig::cluster(["seed.test"]).unwrap()), &cluster.addresses());

    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let config = RedisConfig::sentinel("mymaster", ["sentinel.test"]).unwrap();
    assert_locks(without_nodes().redis(config), &group.sentinel_addresses());
}
