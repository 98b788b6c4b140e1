//! Another server takes over a node's address.

use futures::executor::block_on;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::network::Network;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::{builder_of, hold};
use redlock_testkit::support::{LONG, eventually};

use super::incarnation;

on_every_redis!(promoted_replica_does_not_grant_a_lock_it_missed);

/// A failover of an address disconnects clients, but one behind a proxy does not. A replica of
/// Redis 6.2 has its master's scripts, so no reply reveals the change.
fn promoted_replica_does_not_grant_a_lock_it_missed(redis: RedisKind) {
    for disconnects in [true, false] {
        assert_one_holder_after_failover(redis, disconnects);
    }
}

/// A replica that lacks the lock takes over the address of a node.
fn assert_one_holder_after_failover(redis: RedisKind, disconnects: bool) {
    let options = redis.options().arg("--repl-diskless-sync-delay", "0");
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    let network = Network::start(&[fleet.server(0).address()], 1).unwrap();
    let proxy = network.proxy(0, 0);
    let urls = [format!("redis://{}", proxy.reached_at()), fleet.server(1).url(), fleet.server(2).url()];
    let replica = fleet.server(0).start_replica().unwrap();
    let has_lock = |server: &RedisServer| server.lock_keys().unwrap().len() == 1;
    let [holder, rival] = [(); 2].map(|()| block_on(builder_of(urls.to_vec(), LONG).init()).unwrap());
    let earlier = incarnation(&rival);
    // A renewal would restore the lock.
    let guard = hold(&holder);
    eventually("the lock is everywhere", || fleet.iter().all(has_lock) && has_lock(&replica));
    replica.promote().unwrap();
    // Imitate a lock that was not replicated yet, and that one node did not grant.
    for server in [&replica, fleet.server(2)] {
        server.command(&["DEL", "redlock:a"]).unwrap();
    }
    proxy.lead_to(&replica.address());
    if disconnects {
        proxy.reset();
    }
    eventually("the rival has noticed the new server", || {
        let has_noticed = incarnation(&rival).is_some_and(|now| Some(now) != earlier);
        assert!(
            !matches!(block_on(rival.lock("a").try_acquire()), Ok(Some(_))),
            "disconnected: {disconnects}"
        );
        has_noticed
    });
    assert!(guard.is_valid());
}
