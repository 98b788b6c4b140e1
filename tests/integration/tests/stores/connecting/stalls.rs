//! A server may take as long as the node timeout says.

use std::thread;

use redlock_testkit::support::LIMIT;

use super::*;

on_stores! {
    requests_outlast_a_stall: [redis, memcached, etcd],
}

/// Longer than the minimum timeouts of the backends and of preflight, and than the default connect
/// timeouts.
const STALL: Duration = Duration::from_millis(5_500);

fn requests_outlast_a_stall(store: Store) {
    let running = store.start();
    let server = running.servers.members()[0];
    let builder =
        store.add_node(Locks::builder(), &running.address).restart_guard(false).start_without_quorum();
    let locks = block_on(builder.ttl(LIMIT).node_timeout(LIMIT).build()).unwrap();
    let guard = block_on(locks.lock("held").wait_at_most(LIMIT).acquire()).unwrap();
    server.pause().unwrap();
    thread::scope(|scope| {
        scope.spawn(|| block_on(guard.extend()).unwrap());
        scope.spawn(|| assert!(block_on(locks.lock("free").try_acquire()).unwrap().is_some()));
        scope.spawn(|| {
            assert_eq!(block_on(locks.look("unused")).unwrap().occupancy(), redlock::Occupancy::Vacant);
        });
        scope.spawn(|| assert!(block_on(locks.readiness()).is_ready()));
        thread::sleep(STALL);
        server.resume().unwrap();
    });
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn requests_outlast_a_stall_of_zookeeper() {
    requests_outlast_a_stall(stores::zookeeper());
}

#[test]
#[ignore = "second tier: needs real time"]
fn quarantine_ends_despite_a_long_round_trip() {
    let server = RedisServer::start().unwrap();
    let network = gateways(&[server.address()]);
    network.proxy(0, 0).delay(Some(Duration::from_millis(600)..Duration::from_millis(601)), 0);
    let ttl = Duration::from_secs(10);
    let builder = client(&network.proxy(0, 0).reached_at()).restart_guard(true).ttl(ttl).max_ttl(ttl);
    let locks = block_on(builder.build()).unwrap();
    assert_renews(&block_on(locks.lock("job").wait_at_most(2 * LIMIT).acquire()).unwrap());
}
