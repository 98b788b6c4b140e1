//! Distant nodes, slow resolvers and silent addresses.

use std::net::TcpListener;

use futures::future::join_all;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{MemcachedServer, RedisCluster};
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::Certificates;

use super::dead_ends::BlackHole;
use super::*;

/// Locks with the default settings: the lookup takes 2 s, the first address is silent, and the
/// second one has a round trip of 300 ms.
fn assert_locks_from_afar(builder: LocksBuilder, address: String) {
    let network = Network::start_for(Protocol::Bytes, &[address], 1).unwrap();
    network.proxy(0, 0).delay(Some(Duration::from_millis(150)..Duration::from_millis(151)), 0);
    let silent = BlackHole::new();
    let resolver =
        Resolver::slow(Duration::from_secs(2), &[&silent.address, &network.proxy(0, 0).reached_at()]);
    let locks = block_on(builder.env(resolver).init()).unwrap();
    assert_renews(&block_on(locks.lock("job").wait_at_most(Duration::from_secs(30)).acquire()).unwrap());
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_distant_redis_works_with_the_defaults() {
    let files = Certificates::for_server("node.test");
    let server = RedisServer::options().tls(files.server(true)).start().unwrap();
    set_password(&server, "secret");
    let builder =
        Locks::builder().nodes(["rediss://node.test"]).login("locker", "secret").tls(files.mutual());
    assert_locks_from_afar(builder, tls_address(&server));
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_distant_seed_works_with_the_defaults() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let builder = Locks::builder().restart_guard(false).redis(RedisConfig::cluster(["seed.test"]).unwrap());
    assert_locks_from_afar(builder, cluster.addresses().remove(0));
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_distant_memcached_works_with_the_defaults() {
    let files = Certificates::for_server("node.test");
    let server = MemcachedServer::options().tls(files.server(true)).user("locker", "secret").start().unwrap();
    let builder =
        Locks::builder().nodes(["memcacheds://locker@node.test"]).password("secret").tls(files.mutual());
    assert_locks_from_afar(builder, server.address());
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "second tier: needs real time"]
fn a_distant_etcd_works_with_the_defaults() {
    let files = Certificates::for_server("node.test");
    let ensemble =
        redlock::testing::servers::EtcdEnsemble::options().tls(files.server(true)).start(1).unwrap();
    let builder = Locks::builder().nodes(["etcds://node.test"]).tls(files.mutual());
    assert_locks_from_afar(builder, ensemble.addresses().remove(0));
}

#[test]
fn a_timeout_names_the_slow_step() {
    let files = Certificates::new();
    let silent = BlackHole::new();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen = frozen.local_addr().unwrap().to_string();

    let mut cases = Vec::new();
    for scheme in [
        "redis",
        "memcached",
        #[cfg(feature = "etcd")]
        "etcd",
    ] {
        let builder = || client(&format!("{scheme}://u:p@node.test"));
        // No step comes before the lookup, so its timeout can be short.
        let hasty = builder().connect_timeout(Duration::from_millis(300));
        let first_request =
            if scheme == "redis" { "the first command (PING)" } else { "the check for plain text" };
        for (builder, step) in [
            (hasty.env(Resolver::slow(Duration::from_secs(60), &[])), "the DNS lookup of node.test"),
            (builder().env(Resolver::new(&[&silent.address])), "the TCP connect"),
            (builder().env(Resolver::new(&[&frozen])).tls(files.trusting()), "the TLS handshake"),
            (builder().env(Resolver::new(&[&frozen])), first_request),
        ] {
            cases.push(async move {
                let error = builder.build().await.unwrap_err().to_string();
                assert!(error.contains(&format!("connectTimeout) during {step}")), "{scheme}: {error}");
            });
        }
    }

    block_on(join_all(cases));
}

#[test]
fn the_next_attempt_skips_an_address_that_accepts_but_never_replies() {
    let server = RedisServer::start().unwrap();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let resolver = Resolver::new(&[&frozen.local_addr().unwrap().to_string(), &server.address()]);
    let node = node(&client("redis://node.test").env(resolver).connect_timeout(Duration::from_secs(1)));
    eventually("the second address is used", || probe(&node).is_ok());
}
