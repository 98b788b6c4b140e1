//! A holder with default timeouts keeps its lock while all replies are late by a small part of the
//! TTL.

use futures::executor::block_on;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{MemcachedServer, RedisSentinels, RedisServer, ZooKeeperEnsemble};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::asking::millis;
use redlock_testkit::network::{Network, Protocol, Proxy, SentinelGroup};
use redlock_testkit::support::{LIMIT, eventually, steady_sentinels};

#[track_caller]
fn assert_renews_despite_late_replies(scheme: &str, address: String) {
    let network = Network::start_for(Protocol::Bytes, &[address], 1).unwrap();
    let proxy = network.proxy(0, 0);
    assert_renews(Locks::builder().nodes([format!("{scheme}://{}", proxy.reached_at())]), proxy);
}

#[track_caller]
fn assert_renews(builder: LocksBuilder, proxy: &Proxy) {
    let ttl = millis(20_000);
    let builder = builder.max_ttl(ttl).ttl(ttl);
    let locks = block_on(builder.init()).unwrap();
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    // Each round trip exceeds the second after which a connection with a short TTL is closed.
    proxy.delay(Some(millis(700)..millis(701)), 1);
    for _ in 0..2 {
        let earlier = guard.valid_until();
        eventually("the lock is renewed or lost", || guard.valid_until() > earlier || !guard.is_valid());
        assert!(guard.is_valid(), "{:?}", guard.state());
    }
}

#[test]
#[ignore = "second tier: needs real time"]
fn on_redis() {
    let server = RedisServer::start().unwrap();
    assert_renews_despite_late_replies("redis", server.address());
}

#[test]
#[ignore = "second tier: needs real time"]
fn behind_sentinels() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let network =
        Network::start_with_sentinels([127, 0, 0, 1].into(), &SentinelGroup::of(&sentinels), 1).unwrap();
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, network.reached_at(0)).unwrap();
    assert_renews(Locks::builder().redis(config), network.proxy(0, 0));
}

#[test]
#[ignore = "second tier: needs real time"]
fn on_memcached() {
    let server = MemcachedServer::start().unwrap();
    assert_renews_despite_late_replies("memcached", server.address());
}

#[cfg(feature = "etcd")]
#[test]
#[ignore = "second tier: needs real time"]
fn on_etcd() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::options().start(1).unwrap();
    assert_renews_despite_late_replies("etcd", ensemble.addresses().remove(0));
}

#[test]
#[ignore = "second tier: needs real time"]
fn on_zookeeper() {
    let ensemble = ZooKeeperEnsemble::options().longest_session(millis(120_000)).start(1).unwrap();
    assert_renews_despite_late_replies("zookeeper", ensemble.addresses().remove(0));
}
