//! A holder with default timeouts keeps its lock while all replies are late by a small part of the
//! TTL.

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::RedisSentinels;
use redlock::{Locks, LocksBuilder};
use redlock_testkit::asking::millis;
use redlock_testkit::network::Proxy;
use redlock_testkit::support::{LIMIT, eventually, steady_sentinels};

use crate::every_store::{Store, gateways};

on_stores! {
    #[ignore = "second tier: needs real time"]
    holder_renews: [redis, memcached, etcd, zookeeper],
}

fn holder_renews(store: Store) {
    let server = store.start();
    let network = gateways(&[&server.address]);
    let proxy = network.proxy(0, 0);
    assert_renews(store.add_node(Locks::builder(), &proxy.reached_at()), &[proxy]);
}

#[track_caller]
fn assert_renews(builder: LocksBuilder, proxies: &[&Proxy]) {
    let ttl = millis(20_000);
    let builder = builder.max_ttl(ttl).ttl(ttl);
    let locks = block_on(builder.init()).unwrap();
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    // Each round trip exceeds the second after which a connection with a short TTL is closed.
    proxies.iter().for_each(|proxy| proxy.delay(Some(millis(700)..millis(701)), 1));
    for _ in 0..2 {
        let earlier = guard.valid_until();
        eventually("the lock is renewed or lost", || guard.valid_until() > earlier || !guard.is_valid());
        assert!(guard.is_valid(), "{:?}", guard.state());
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn behind_sentinels() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let addresses = [vec![sentinels.server(0).address()], sentinels.sentinel_addresses()].concat();
    let network = gateways(&addresses);
    let proxies: Vec<&Proxy> = (0..addresses.len()).map(|node| network.proxy(0, node)).collect();

    // The sentinels become too slow to be queried, so the replicas must confirm the master. They
    // keep their own addresses, because a proxy's would differ from those that the master lists.
    let name = RedisSentinels::MASTER_NAME;
    let master = proxies[0].reached_at();
    let (host, port) = master.split_once(':').unwrap();
    for sentinel in (0..3).map(|index| sentinels.sentinel(index)) {
        sentinel.command(&["SENTINEL", "REMOVE", name]).unwrap();
        sentinel.command(&["SENTINEL", "MONITOR", name, host, port, "2"]).unwrap();
        eventually("the sentinel knows the replicas", || {
            sentinel.command(&["INFO", "sentinel"]).unwrap().text().unwrap().contains("slaves=2")
        });
    }
    let _sentinels = steady_sentinels(sentinels);

    let config = RedisConfig::sentinel(name, proxies[1..].iter().map(|proxy| proxy.reached_at())).unwrap();
    assert_renews(Locks::builder().redis(config), &proxies);
}
