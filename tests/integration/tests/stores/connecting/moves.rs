//! A host name moves to another server while the old one stays up.

use redlock::backend::redis::RedisConfig;
use redlock::backend::zookeeper::ZooKeeperConfig;
use redlock::testing::servers::{MemcachedServer, RedisCluster, ZooKeeperEnsemble};
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::resolver::Resolver;

use super::dead_ends::closed_port;
use super::*;

/// A short `maxExpiration` makes the client resolve often.
fn resolving(builder: LocksBuilder, resolver: &Arc<Resolver>) -> LocksBuilder {
    let ttl = Duration::from_secs(3);
    builder.env(resolver.clone()).ttl(ttl).max_ttl(ttl)
}

fn guarded(url: &str) -> LocksBuilder {
    client(url).restart_guard(true)
}

fn proxy(address: &str) -> Network {
    Network::start_for(Protocol::Bytes, &[address.to_owned()], 1).unwrap()
}

fn assert_follows(builder: LocksBuilder, old: &str, new: &str) {
    let resolver = Resolver::new(&[old]);
    let node = node(&resolving(builder, &resolver));
    let before = probe(&node).unwrap();
    resolver.set(&[new]);
    eventually("the node is the new server", || probe(&node).is_ok_and(|now| now != before));
}

/// A client that reconnected would be behind the proxy, or nowhere.
fn assert_stays(url: &str, address: &str) {
    let resolver = Resolver::new(&[address]);
    let node = node(&resolving(guarded(url), &resolver));
    let before = probe(&node).unwrap();
    let proxy = proxy(address);
    resolver.set_and_wait(&[&proxy.proxy(0, 0).reached_at()]);
    resolver.set_and_wait(&[]);
    drop(proxy);
    assert_eq!(probe(&node).unwrap(), before);
}

#[test]
fn a_redis_holder_takes_its_lock_to_the_new_server() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    let resolver = Resolver::new(&[&old.address()]);
    let ttl = Duration::from_secs(10);
    let builder = resolving(guarded("redis://node.test"), &resolver).ttl(ttl).max_ttl(ttl);
    let guard = block_on(block_on(builder.init()).unwrap().lock("job").acquire()).unwrap();
    resolver.set(&[&new.address()]);
    eventually("the lock is on the new server", || new.lock_keys().unwrap() == ["redlock:job"]);
    assert!(guard.is_valid());
}

#[test]
fn redis_is_left_even_if_the_new_address_is_unreachable() {
    let server = RedisServer::start().unwrap();
    let resolver = Resolver::new(&[&server.address()]);
    let node = node(&resolving(guarded("redis://node.test"), &resolver));
    probe(&node).unwrap();
    let closed = closed_port();
    resolver.set(&[&closed.local_addr().unwrap().to_string()]);
    eventually("the old server is left", || probe(&node).is_err());
}

#[test]
fn redis_stays_connected_while_the_name_means_no_other_server() {
    assert_stays("redis://node.test", &RedisServer::start().unwrap().address());
}

#[test]
fn a_cluster_follows_the_name_of_its_seed() {
    let [old, new] = [(); 2].map(|()| RedisCluster::start(1).unwrap());
    let builder = without_nodes().redis(RedisConfig::cluster(["seed.test"]).unwrap());
    assert_follows(builder, &old.addresses()[0], &new.addresses()[0]);
}

#[test]
fn memcached_follows_its_name() {
    let [old, new] = [(); 2].map(|()| MemcachedServer::start().unwrap());
    // A memcached gets its id from the first client that writes.
    for server in [&old, &new] {
        block_on(client(&format!("memcached://{}", server.address())).restart_guard(true).init()).unwrap();
    }
    assert_follows(guarded("memcached://node.test"), &old.address(), &new.address());
}

#[test]
fn memcached_stays_connected_while_the_name_means_no_other_server() {
    assert_stays("memcached://node.test", &MemcachedServer::start().unwrap().address());
}

#[cfg(feature = "etcd")]
#[test]
fn etcd_follows_its_name() {
    let [old, new] = [(); 2].map(|()| redlock::testing::servers::EtcdEnsemble::start(1).unwrap());
    assert_follows(guarded("etcd://node.test"), &old.addresses()[0], &new.addresses()[0]);
}

#[test]
fn zookeeper_opens_a_new_session_only_for_another_ensemble() {
    let [old, new] = [(); 2].map(|()| ZooKeeperEnsemble::start(1).unwrap());
    let config = ZooKeeperConfig::new(["node.test"]).unwrap();
    let resolver = Resolver::new(&[&*old.addresses()[0]; 2]);
    let config = config.touch_delay(Duration::from_secs(2)).session_timeout(Duration::from_secs(30));
    let _guard = hold(resolving(without_nodes().zookeeper(config), &resolver));
    let sessions =
        |ensemble: &ZooKeeperEnsemble| ensemble.children("/redlock/#redlock:sessions").unwrap_or_default();
    let before = sessions(&old);
    assert!(!before.is_empty());

    let proxy = proxy(&old.addresses()[0]);
    resolver.set_and_wait(&[&*proxy.proxy(0, 0).reached_at(); 2]);
    assert_eq!(sessions(&old), before);

    resolver.set(&[&*new.addresses()[0]; 2]);
    eventually("the new ensemble has a session", || !sessions(&new).is_empty());
    assert_eq!(sessions(&old), before, "the old session must outlast its locks");
}
