//! Distant nodes, slow resolvers and silent addresses.

use std::net::TcpListener;

use futures::future::join_all;
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::Certificates;

use super::dead_ends::BlackHole;
use super::*;

on_stores! {
    #[ignore = "second tier: needs real time"]
    distant_node_works_with_the_defaults: [redis, cluster, memcached, etcd],
}

/// Locks with the default settings: the lookup takes 2 s, the first address is silent, and the
/// second one has a round trip of 300 ms.
fn distant_node_works_with_the_defaults(store: Store) {
    let files = Certificates::for_server("node.test");
    let server = store.start_with_tls(&files, true);
    let builder =
        server.add_node(Locks::builder(), "node.test").restart_guard(store.is_guarded).tls(files.mutual());

    let network = gateways(&[&server.address]);
    network.proxy(0, 0).delay(Some(Duration::from_millis(150)..Duration::from_millis(151)), 0);
    let silent = BlackHole::new();
    let resolver =
        Resolver::slow(Duration::from_secs(2), &[&silent.address, &network.proxy(0, 0).reached_at()]);
    let locks = block_on(builder.env(resolver).init()).unwrap();
    assert_renews(&block_on(locks.lock("job").wait_at_most(Duration::from_secs(30)).acquire()).unwrap());
}

#[test]
fn a_timeout_names_the_slow_step() {
    let files = Certificates::new();
    let silent = BlackHole::new();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen = frozen.local_addr().unwrap().to_string();

    let mut cases = Vec::new();
    for scheme in ["redis", "memcached", "etcd"] {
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
