//! Waiters on real servers, and what the servers know of them.

use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{LockGuard, Locks};
use redlock_testkit::support::{LONG, builder, eventually};

/// The key of the lock `a`.
pub(crate) const KEY: &str = "redlock:a";

/// A client that polls about once an hour, so only notifications wake its waiters. It does not
/// queue, since a refresh of its entry would hide a lost notification.
pub(crate) fn client(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).acquire_interval(Duration::from_secs(3_600)).wait_queue(false).init()).unwrap()
}

/// A thread that waits for the lock `a`.
pub(crate) fn waiter(locks: &Locks) -> JoinHandle<LockGuard> {
    let lock = locks.lock("a");
    thread::spawn(move || block_on(lock.acquire()).unwrap())
}

/// Takes the lock `a` as a foreign client.
pub(crate) fn occupy(server: &RedisServer) {
    let millis = LONG.as_millis().to_string();
    server.command(&["SET", KEY, "stranger", "NX", "PX", &millis]).unwrap();
}

/// Releases the lock of the foreign client.
pub(crate) fn free(server: &RedisServer) {
    server.command(&["DEL", KEY]).unwrap();
}

/// A number out of a section of INFO; 0 if there is none.
pub(crate) fn info(server: &RedisServer, section: &str, field: &str) -> u64 {
    let reply = server.command(&["INFO", section]).unwrap();
    let text = reply.text().unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.map_or(0, |value| {
        value.split(',').next().unwrap().trim_start_matches("calls=").trim().parse().unwrap()
    })
}

/// How often a command was called, by scripts too.
pub(crate) fn calls(server: &RedisServer, command: &str) -> u64 {
    info(server, "commandstats", &format!("cmdstat_{command}"))
}

/// The number of connections with tracking.
pub(crate) fn listeners(server: &RedisServer) -> u64 {
    info(server, "clients", "tracking_clients")
}

pub(crate) fn reset_calls(server: &RedisServer) {
    server.command(&["CONFIG", "RESETSTAT"]).unwrap();
}

/// Waits until somebody has been refused and watches the key.
pub(crate) fn eventually_watched<'a>(servers: impl IntoIterator<Item = &'a RedisServer>) {
    for server in servers {
        let is_tracking = || info(server, "stats", "tracking_total_keys") > 0;
        // The refusing script reads the TTL once, and the watcher reads it again.
        eventually("a waiter watches", || {
            listeners(server) > 0 && calls(server, "pttl") >= 2 && is_tracking()
        });
    }
}
