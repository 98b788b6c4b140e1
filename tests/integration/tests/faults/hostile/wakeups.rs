//! False replies on the notification connection cost time, but never a lock.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::join_all;
use redlock::node::Node;
use redlock::testing::servers::RedisServer;
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::{LIMIT, LONG, eventually, patient, redis_config};

use crate::hostile::catalogue::{LATE, lies, silences};
use crate::hostile::{assert_no_panic, count_panics, ends, environment, name, start};

#[test]
#[ignore = "second tier: needs much CPU time"]
fn waiter_acquires_despite_malformed_notifications() {
    count_panics();
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let replaced = lies().into_iter().step_by(2).map(Treatment::Replace);
    let appended = lies().into_iter().skip(1).step_by(2).map(Treatment::Append);
    let treatments: Vec<_> = replaced.chain(appended).chain(silences()).chain([LATE]).collect();
    let server = HostileServer::before(&real);
    for command in ["PTTL", "CLIENT TRACKING", "HELLO"] {
        // Each command gets a new `Locks`, because failed wake-ups are retried only after a delay.
        let [holder, locks] = [real.url(), server.url()].map(|url| {
            let config = redis_config(&url);
            block_on(patient().restart_guard(false).ttl(LONG).redis(config).build()).unwrap()
        });
        for treatment in &treatments {
            let guard = ends(&env, "acquiring", holder.lock("a").acquire()).unwrap();
            server.on(command, treatment.clone());
            let waiting = locks.lock("a");
            let waiter = thread::spawn(move || block_on(waiting.wait_at_most(LIMIT).acquire()));
            // Give the waiter time to inspect the key. The test passes either way.
            thread::sleep(Duration::from_millis(5));
            block_on(guard.release()).unwrap();
            let guard = waiter.join().unwrap().unwrap();
            server.be_honest();
            block_on(guard.release()).unwrap();
        }
        server.be_honest();
        ends(&env, "shutting down", locks.shutdown(Duration::from_secs(20)));
        assert_no_panic();
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn watch_ends_cleanly_after_malformed_replies() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    real.command(&["SET", "redlock:a", "theirs", "PX", "600000"]).unwrap();
    for command in ["PTTL", "CLIENT TRACKING", "HELLO"] {
        let connect = |lie| {
            let server = HostileServer::before(&real);
            let node = start(&server, &env);
            ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
            server.on(command, Treatment::Replace(lie));
            (node, server)
        };
        let (nodes, servers): (Vec<_>, Vec<_>) = lies().into_iter().map(connect).collect();
        // The watches start together, because many lies cost a whole timeout.
        drop(ends(&env, command, join_all(nodes.iter().map(|node| Arc::clone(node).watch(name("a"))))));
        drop(nodes);
        eventually("no connection is left", || servers.iter().all(|server| server.connections() == 0));
        assert_no_panic();
    }
}

#[test]
fn a_watch_ends_when_its_node_is_dropped() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    // Only the watch of a held name waits for the connection for wake-ups.
    real.command(&["SET", "redlock:a", "theirs"]).unwrap();
    server.on("CLIENT TRACKING", Treatment::SilentAfter(0));
    let node = start(&server, &env);
    ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
    let mut watch = Arc::clone(&node).watch(name("a"));
    assert!((&mut watch).now_or_never().is_none());
    eventually("the second connection opens", || server.connections() == 2);
    drop(node);
    assert!(ends(&env, "watching", watch).is_err());
}
