//! A host name moves to another server while the old one stays up.

use redlock::backend::zookeeper::ZooKeeperConfig;
use redlock::testing::servers::ZooKeeperEnsemble;
use redlock_testkit::resolver::Resolver;

use super::dead_ends::closed_port;
use super::*;

on_stores! {
    client_follows_its_name: [redis, cluster, memcached, etcd],
    client_stays_while_the_name_means_no_other_server: [redis, memcached],
}

/// A short `maxExpiration` makes the client resolve often.
fn resolving(builder: LocksBuilder, resolver: &Arc<Resolver>) -> LocksBuilder {
    let ttl = Duration::from_secs(3);
    builder.env(resolver.clone()).ttl(ttl).max_ttl(ttl)
}

fn by_name(store: Store, resolver: &Arc<Resolver>) -> LocksBuilder {
    resolving(client_at(store, "node.test").restart_guard(store.is_guarded), resolver)
}

fn client_follows_its_name(store: Store) {
    let [old, new] = [(); 2].map(|()| store.start());
    if store.layout == Layout::OneMemcached {
        // A memcached gets its id from the first client that writes.
        drop((old.client(), new.client()));
    }

    let resolver = Resolver::new(&[&old.address]);
    let node = node(&by_name(store, &resolver));
    let before = probe(&node).unwrap();
    resolver.set(&[&new.address]);
    eventually("the node is the new server", || probe(&node).is_ok_and(|now| now != before));
}

/// A client that reconnected would be behind the proxy, or nowhere.
fn client_stays_while_the_name_means_no_other_server(store: Store) {
    let server = store.start();
    let resolver = Resolver::new(&[&server.address]);
    let node = node(&by_name(store, &resolver));
    let before = probe(&node).unwrap();
    let proxy = gateways(&[&server.address]);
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
    let builder = by_name(stores::redis(), &resolver).ttl(ttl).max_ttl(ttl);
    let guard = block_on(block_on(builder.init()).unwrap().lock("job").acquire()).unwrap();
    resolver.set(&[&new.address()]);
    eventually("the lock is on the new server", || new.lock_keys().unwrap() == ["redlock:job"]);
    assert!(guard.is_valid());
}

#[test]
fn redis_is_left_even_if_the_new_address_is_unreachable() {
    let server = RedisServer::start().unwrap();
    let resolver = Resolver::new(&[&server.address()]);
    let node = node(&by_name(stores::redis(), &resolver));
    probe(&node).unwrap();
    let closed = closed_port();
    resolver.set(&[&closed.local_addr().unwrap().to_string()]);
    eventually("the old server is left", || probe(&node).is_err());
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

    let proxy = gateways(&old.addresses());
    resolver.set_and_wait(&[&*proxy.proxy(0, 0).reached_at(); 2]);
    assert_eq!(sessions(&old), before);

    resolver.set(&[&*new.addresses()[0]; 2]);
    eventually("the new ensemble has a session", || !sessions(&new).is_empty());
    assert_eq!(sessions(&old), before, "the old session must outlast its locks");
}
