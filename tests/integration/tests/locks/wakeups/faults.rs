//! Waiters poll while a server cannot notify them, and are notified again once it can.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{LockName, Locks};
use redlock_testkit::support::{LONG, connect, eventually, patient, redis_config};

use crate::wakeups::watched::{
    calls, client, eventually_watched, free, info, listeners, occupy, reset_calls, waiter,
};

/// A client of the ACL user `locker`, who has every permission except `right`.
fn without_right(fleet: &RedisFleet, right: &str) -> Locks {
    for server in fleet {
        let rights = ["on", ">pw", "~*", "+@all", &format!("-{right}")];
        server.command(&[&["ACL", "SETUSER", "locker"], &rights[..]].concat()).unwrap();
    }
    let builder = patient().restart_guard(false).ttl(LONG);
    let builder = fleet.iter().fold(builder, |builder, server| {
        builder.redis(redis_config(&server.url()).username("locker").password("pw"))
    });
    block_on(builder.init()).unwrap()
}

#[test]
fn waiter_polls_until_tracking_is_permitted() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = without_right(&fleet, "client|tracking");
    fleet.iter().for_each(occupy);

    let first = waiter(&locks);
    eventually("it polls", || fleet.iter().all(|server| calls(server, "evalsha") > 20));
    assert!(fleet.iter().all(|server| listeners(server) == 0));
    fleet.iter().for_each(free);
    block_on(first.join().unwrap().release()).unwrap();

    fleet.iter().for_each(occupy);
    // A new connection checks the permissions again.
    for server in &fleet {
        server.command(&["ACL", "SETUSER", "locker", "+client|tracking"]).unwrap();
        server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
    }

    let second = waiter(&locks);
    // Once a quorum notifies, the client does not retry the other nodes soon.
    eventually("a quorum tells", || fleet.iter().filter(|server| listeners(server) == 1).count() >= 2);
    fleet.iter().for_each(free);
    drop(second.join().unwrap());
}

#[test]
fn denied_tracking_causes_no_reconnect_loop() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = without_right(&fleet, "client");
    occupy(fleet.server(0));
    let connections = || info(fleet.server(0), "stats", "total_connections_received");
    let before = connections();
    // A server that is down would get many connection attempts in this time.
    let until = Instant::now() + Duration::from_millis(500);
    while Instant::now() < until {
        let watch = Arc::clone(&locks.nodes()[0]).watch(LockName::new("a").unwrap());
        assert!(block_on(watch).is_err());
    }
    // One connection was refused, and one reads the count.
    assert!(connections() - before <= 2);
}

#[test]
fn hung_minority_blocks_no_notification() {
    let fleet = RedisFleet::start(5).unwrap();
    fleet.iter().for_each(occupy);
    let locks = client(&fleet);
    fleet.iter().take(2).for_each(|server| server.pause().unwrap());
    let waiter = waiter(&locks);
    eventually_watched(fleet.iter().skip(2));
    fleet.iter().skip(2).for_each(free);
    assert!(waiter.join().unwrap().is_valid());
    fleet.iter().take(2).for_each(|server| server.resume().unwrap());
}

#[test]
fn notifications_resume_after_hang_restart_or_disconnect() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = connect(&fleet);

    let hangs = |server: &RedisServer| {
        server.pause().unwrap();
        let watch = || Arc::clone(&locks.nodes()[0]).watch(LockName::new("b").unwrap());
        eventually("the connection is given up", || block_on(watch()).is_err());
        server.resume().unwrap();
    };
    let is_restarted = |server: &RedisServer| server.restart().unwrap();
    let hangs_up =
        |server: &RedisServer| drop(server.command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap());

    let server = fleet.server(0);
    for happens in [&hangs as &dyn Fn(&RedisServer), &is_restarted, &hangs_up] {
        for disturb in [happens, &|_: &RedisServer| ()] {
            occupy(server);
            reset_calls(server);
            let waiter = waiter(&locks);
            eventually_watched([server]);
            disturb(server);
            free(server);
            block_on(waiter.join().unwrap().release()).unwrap();
        }
    }
}
