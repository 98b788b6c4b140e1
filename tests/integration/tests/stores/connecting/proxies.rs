//! A proxy leads new connections to another server, and keeps the old ones open.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use redlock::testing::servers::MemcachedServer;
use redlock_testkit::support::router;

use super::dead_ends::closed_port;
use super::*;

struct Proxy {
    address: String,
    target: Arc<Mutex<String>>,
    connections: Arc<AtomicUsize>,
}

impl Proxy {
    fn before(server: String) -> Self {
        let target = Arc::new(Mutex::new(server));
        let connections = Arc::new(AtomicUsize::new(0));

        let shared = (Arc::clone(&target), Arc::clone(&connections));
        let address = router(move || {
            let (target, connections) = shared;
            connections.fetch_add(1, SeqCst);
            target.lock().unwrap().clone()
        });
        Self { address: address.to_string(), target, connections }
    }

    fn switch_to(&self, server: String) {
        *self.target.lock().unwrap() = server;
    }

    fn client(&self, scheme: &str) -> LocksBuilder {
        let url = format!("{scheme}://{}", self.address);
        client(&url).restart_guard(true).ttl(SHORT_TTL).max_ttl(SHORT_TTL)
    }

    /// Waits until a check that began after this call has ended.
    fn await_check(&self) {
        let before = self.connections.load(SeqCst);
        eventually("the server is identified again", || self.connections.load(SeqCst) >= before + 2);
    }
}

fn holder(builder: LocksBuilder) -> (Locks, LockGuard) {
    let locks = block_on(builder.init()).unwrap();
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    (locks, guard)
}

/// `stop_old` ends the old server's service.
fn assert_client_follows_only_later(scheme: &str, old: String, new: String, stop_old: impl FnOnce()) {
    let proxy = Proxy::before(old.clone());
    let (locks, guard) = holder(proxy.client(scheme).ttl(SHORT_TTL / 2));
    let node = &locks.nodes()[0];
    let before = node.incarnation();

    // This client keeps its connection to the old server, because its own proxy does not switch.
    let unswitched = Proxy::before(old);
    let waiter = block_on(unswitched.client(scheme).build()).unwrap();

    proxy.switch_to(new);
    let _second = block_on(waiter.lock("job").wait_at_most(5 * SHORT_TTL).acquire()).unwrap();
    assert!(!guard.is_valid());

    proxy.await_check();
    let error = probe(node).unwrap_err().to_string();
    assert!(error.contains("stop the old server"), "{error}");

    stop_old();
    eventually("the client has reached the new server", || {
        probe(node).is_ok() && node.incarnation() != before
    });
    assert!(!guard.is_valid());
}

#[test]
fn client_uses_neither_redis_until_the_old_one_is_a_replica() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    assert_client_follows_only_later("redis", old.address(), new.address(), || {
        old.command(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();
    });
    assert!(new.lock_keys().unwrap().is_empty());
}

#[test]
#[ignore = "second tier: waits for a lock to expire"]
fn client_uses_neither_memcached_until_the_old_one_stops() {
    let [old, new] = [(); 2].map(|()| MemcachedServer::start().unwrap());
    assert_client_follows_only_later("memcached", old.address(), new.address(), || drop(old));
}

#[test]
#[ignore = "second tier: must notice the switch in time"]
fn holder_stops_within_the_quarantine_that_it_has_read_from_the_server() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    let proxy = Proxy::before(old.address());
    let stated = proxy.client("redis").ttl(SHORT_TTL / 4).max_ttl(SHORT_TTL / 2);
    block_on(stated.clone().init()).unwrap();
    let locks = block_on(stated.clone().max_ttl_from_nodes().build()).unwrap();
    let guard = block_on(locks.lock("job").acquire()).unwrap();

    proxy.switch_to(new.address());
    let _second = block_on(block_on(stated.build()).unwrap().lock("job").acquire()).unwrap();
    assert!(!guard.is_valid());
}

#[test]
fn client_returns_to_the_old_server_when_the_proxy_does() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    let proxy = Proxy::before(old.address());
    let (locks, _guard) = holder(proxy.client("redis"));
    let node = &locks.nodes()[0];
    let before = node.incarnation();

    proxy.switch_to(new.address());
    eventually("the switch is noticed", || probe(node).is_err());

    proxy.switch_to(old.address());
    let _other = block_on(locks.lock("other").wait_at_most(5 * SHORT_TTL).acquire()).unwrap();
    assert_eq!(node.incarnation(), before);
}

#[test]
fn holder_stops_without_moving_if_the_proxy_leads_to_both_servers_in_turn() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    let connections = Arc::new(AtomicUsize::new(0));
    let targets = Arc::new(Mutex::new(vec![old.address()]));

    let shared = (Arc::clone(&targets), Arc::clone(&connections));
    let address = router(move || {
        let (targets, connections) = shared;
        let targets = targets.lock().unwrap();
        targets[connections.fetch_add(1, SeqCst) % targets.len()].clone()
    });
    let builder = client(&format!("redis://{address}")).restart_guard(true).ttl(SHORT_TTL).max_ttl(SHORT_TTL);
    let (_locks, guard) = holder(builder);

    targets.lock().unwrap().push(new.address());
    eventually("the lock is lost", || !guard.is_valid());
    assert_eq!(new.command(&["DBSIZE"]).unwrap().integer(), Some(0));
}

#[test]
#[ignore = "second tier: waits for ten checks"]
fn holder_keeps_its_connection_unless_another_master_replies() {
    let server = RedisServer::options().arg("--repl-diskless-sync-delay", "0").start().unwrap();
    let proxy = Proxy::before(server.address());
    set_password(&server, "secret");
    let (_locks, guard) = holder(proxy.client("redis").login("locker", "secret"));

    // The first replica changes the master's replication id.
    let replica = server.start_replica().unwrap();
    proxy.await_check();

    // From here on, the client could not reconnect.
    set_password(&server, "changed");
    proxy.await_check();

    set_password(&replica, "secret");
    let closed = closed_port();
    for target in [replica.address(), closed.local_addr().unwrap().to_string()] {
        proxy.switch_to(target);
        proxy.await_check();
    }

    proxy.switch_to(server.address());
    server.command(&["CONFIG", "SET", "maxclients", "1"]).unwrap();
    proxy.await_check();

    assert_renews(&guard);
}

#[test]
fn first_lock_of_an_idle_client_stays_off_the_new_server() {
    let [old, new] = [(); 2].map(|()| RedisServer::start().unwrap());
    let proxy = Proxy::before(old.address());
    let locks = block_on(proxy.client("redis").ttl(SHORT_TTL / 2).init()).unwrap();

    proxy.switch_to(new.address());
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    eventually("the lock is lost", || !guard.is_valid());
    assert!(new.lock_keys().unwrap().is_empty());
}

#[test]
fn idle_client_opens_no_connection() {
    let server = RedisServer::start().unwrap();
    let [idle, busy] = [(); 2].map(|()| Proxy::before(server.address()));
    let _idle = block_on(idle.client("redis").init()).unwrap();
    let before = idle.connections.load(SeqCst);

    let _holder = holder(busy.client("redis"));
    busy.await_check();
    assert_eq!(idle.connections.load(SeqCst), before);
}
