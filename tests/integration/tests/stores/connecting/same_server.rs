//! Two addresses of a running client come to lead to one server, which must count once.

use redlock::testing::servers::RedisFleet;
use redlock::{BuildError, Occupancy, ReleaseError};
use redlock_testkit::resolver::Resolver;

use super::*;

on_stores! {
    server_counts_once: [cluster, memcached, etcd, zookeeper],
}

const HOSTS: [&str; 3] = ["a.test", "b.test", "c.test"];
/// Short, so that the client resolves often.
const TTL: Duration = SHORT_TTL;
const DUPLICATE: &str = "it is the same server as";

/// A client whose nodes are the first of the [`HOSTS`], at these addresses.
fn resolving(store: Store, addresses: &[String]) -> (LocksBuilder, Arc<Resolver>) {
    let resolver = Resolver::new(&[]);
    let mut builder = short(without_nodes()).env(resolver.clone());
    for (host, address) in HOSTS.iter().zip(addresses) {
        resolver.set_host(host, address);
        builder = store.add_node(builder, host);
    }
    (builder, resolver)
}

fn short(builder: LocksBuilder) -> LocksBuilder {
    builder.ttl(TTL).max_ttl(TTL)
}

fn addresses(fleet: &RedisFleet) -> Vec<String> {
    fleet.iter().map(RedisServer::address).collect()
}

/// Waits until the first two nodes are one server.
fn await_move(locks: &Locks) {
    eventually("the first node is the second server", || {
        let [first, second] = [0, 1].map(|node| probe(&locks.nodes()[node]).ok().flatten());
        first.is_some() && first == second
    });
}

/// Checks that a quorum needs more than the server behind the first two nodes.
#[track_caller]
fn assert_votes_once(locks: &Locks) {
    await_move(locks);
    eventually("the error names the duplicate", || {
        let error = block_on(locks.lock("free").try_acquire()).expect_err("one server is no quorum");
        error.to_string().contains(DUPLICATE)
    });
    let readiness = block_on(locks.readiness());
    assert!(!readiness.is_ready() && readiness.to_string().contains(DUPLICATE), "{readiness}");
}

/// As [`assert_votes_once`], and checks that the second reply to a query does not count either.
#[track_caller]
fn assert_counts_once(locks: &Locks) {
    assert_votes_once(locks);
    eventually("the query names the duplicate", || {
        let view = block_on(locks.look("unused")).unwrap();
        assert!(!view.is_free());
        view.doubts().iter().any(|error| error.detail.contains(DUPLICATE))
    });
}

#[test]
fn redis_counts_once_with_and_without_a_marker() {
    for has_marker in [true, false] {
        let fleet = RedisFleet::start(3).unwrap();
        let (builder, resolver) = resolving(stores::redis(), &addresses(&fleet));
        let locks = block_on(builder.restart_guard(has_marker).init()).unwrap();

        resolver.set_host(HOSTS[0], &fleet.server(1).address());
        await_move(&locks);
        // Two distinct servers are still a quorum.
        eventually("a lock is acquired", || matches!(block_on(locks.lock("a").try_acquire()), Ok(Some(_))));

        fleet.server(2).kill();
        assert_counts_once(&locks);
        assert_eq!(block_on(locks.look("unused")).unwrap().occupancy(), Occupancy::Unknown);

        let errors = [
            block_on(locks.list()).unwrap_err().to_string(),
            block_on(locks.revoke("unused")).unwrap_err().to_string(),
            block_on(locks.period("unused")).unwrap_err().to_string(),
            block_on(locks.periods()).unwrap_err().to_string(),
        ];
        assert!(errors.iter().all(|error| error.contains(DUPLICATE)), "{errors:?}");
    }
}

/// A lock on three servers, whose holder then reaches the second one twice.
fn hold_and_move(fleet: &RedisFleet) -> (Locks, LockGuard) {
    let (builder, resolver) = resolving(stores::redis(), &addresses(fleet));
    let locks = block_on(builder.init()).unwrap();
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    eventually("all servers have the lock", || {
        block_on(guard.extend()).is_ok() && fleet.lock_keys().unwrap().iter().all(|keys| keys.len() == 1)
    });
    resolver.set_host(HOSTS[0], &fleet.server(1).address());
    await_move(&locks);
    assert_renews(&guard);
    (locks, guard)
}

#[test]
fn one_server_neither_extends_nor_confirms_a_release() {
    let fleet = RedisFleet::start(3).unwrap();
    let (locks, guard) = hold_and_move(&fleet);
    fleet.server(2).kill();
    eventually("the error names the duplicate", || {
        block_on(guard.extend()).unwrap_err().to_string().contains(DUPLICATE)
    });
    assert_eq!(block_on(locks.look("job")).unwrap().occupancy(), Occupancy::Unknown);
    let error = block_on(guard.release()).unwrap_err();
    assert!(matches!(error, ReleaseError::Unconfirmed { .. }), "{error}");
}

#[test]
fn one_server_is_no_majority_for_a_loss() {
    let fleet = RedisFleet::start(3).unwrap();
    let (_locks, guard) = hold_and_move(&fleet);
    fleet.server(1).command(&["SET", "redlock:job", "another"]).unwrap();
    let error = block_on(guard.extend()).unwrap_err();
    assert!(guard.is_valid(), "{error}");
    let error = block_on(guard.release()).unwrap_err();
    assert!(matches!(error, ReleaseError::Unconfirmed { .. }), "{error}");
}

fn server_counts_once(store: Store) {
    let [first, second] = [(); 2].map(|()| store.start());
    let (builder, resolver) = resolving(store, &[first.address.clone(), second.address.clone()]);
    let locks = block_on(builder.restart_guard(store.is_guarded).init()).unwrap();

    resolver.set_host(HOSTS[0], &second.address);
    if store.layout == Layout::Cluster { assert_votes_once(&locks) } else { assert_counts_once(&locks) }
}

#[test]
fn directory_counts_once() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| root.path().join(name));
    let urls = [&first, &second].map(|path| format!("file://{}", path.display()));
    let locks = block_on(short(without_nodes()).nodes(urls).build()).unwrap();
    std::fs::remove_dir_all(&first).unwrap();
    std::os::unix::fs::symlink(&second, &first).unwrap();
    assert_counts_once(&locks);
}

#[test]
fn only_a_start_that_waits_outlasts_a_stale_name() {
    let fleet = RedisFleet::start(2).unwrap();
    let reused = fleet.server(0).address();
    let resolver = Resolver::new(&[&reused]);
    resolver.set_host("a.test", &reused);
    let builder = without_nodes().restart_guard(false).env(resolver.clone()).nodes(["a.test", "b.test"]);

    let error = block_on(builder.clone().build()).unwrap_err();
    assert!(matches!(error, BuildError::SameServer { .. }), "{error}");

    let start = std::thread::spawn(|| block_on(builder.start_without_quorum().build()));
    resolver.set_and_wait(&[&reused]);
    resolver.set(&[&fleet.server(1).address()]);

    let locks = start.join().unwrap().unwrap();
    let _guard = block_on(locks.lock("job").acquire()).unwrap();
    assert_eq!(fleet.server(1).lock_keys().unwrap(), ["redlock:job"]);
}
