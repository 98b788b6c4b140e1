//! The sample files of due, on servers with their stock settings.

use redlock::testing::servers::{RedisServer, Reply};
use redlock_testkit::servers::Server;

use crate::support::{Process, Sandbox, eventually, finish, holding, timeouts, with_file};

/// The value with which due marks its lock.
const TOKEN: &str = "6ba7b810-9dad-11d1-80b4-00c04fd430c8";

/// Takes a new server through its first use, turns with a client of due, and a restart.
fn check(server: &dyn Server, sample: &str, acquire_as_due: impl Fn(&str) -> bool) {
    // Only timeouts are added to the sample, which outlast a stall of the machine.
    let command = |arguments: &[&str]| with_file(&format!("{sample}\n{}", timeouts()), arguments);
    let attempt = |name| finish(command(&["run", "-n", "-E", "9", "--ttl", "30s", name, "true"]));

    // The log is all that the user of a program sees if its call waits without a limit.
    attempt("a").exits(69).reports("is in quarantine for another ").reports("`redlock init` skips it");
    let waiter = Process::start(command(&["run", "--log", "text", "--ttl", "30s", "a", "true"]));
    waiter.wait_for_stderr("node is in quarantine because it is new");
    waiter.wait_for_stderr("if all servers are new, `redlock init` skips this wait");
    finish(command(&["init", "--yes"])).exits(0);
    waiter.finish().exits(0).reports("lasts=");

    assert!(acquire_as_due("due:lock:theirs"));
    attempt("theirs").exits(9);
    let mut holder = holding(command(&["run", "-w", "20", "--ttl", "30s"]));
    assert!(!acquire_as_due("due:lock:a"));
    holder.close_stdin();
    holder.finish().exits(0);
    eventually("due gets the lock", || acquire_as_due("due:lock:a"));

    // The holder may restore its own lock at any time, so only another name shows the quarantine.
    let mut holder = Process::start(command(&["run", "--ttl", "30s", "b", "sh", "-c", "echo; cat"]));
    holder.line();
    server.launch().unwrap();
    assert_ne!(attempt("b").code, Some(0));
    attempt("c").exits(69).reports("is in quarantine");
}

#[test]
fn redis_is_shared_with_due_and_guarded() {
    let server = RedisServer::start().unwrap();
    let sample = include_str!("../../../examples/etc/etc.toml").replace("127.0.0.1:6379", &server.address());

    check(&server, &sample, |key| {
        server.command(&["SET", key, TOKEN, "NX", "PX", "60000"]).unwrap() != Reply::Nil
    });
}

#[test]
#[cfg(feature = "memcached")]
fn memcached_is_shared_with_due_and_guarded() {
    let server = redlock::testing::servers::MemcachedServer::start().unwrap();
    let sample =
        include_str!("../../../examples/etc/memcache.toml").replace("127.0.0.1:11211", &server.address());

    check(&server, &sample, |key| {
        server.talk(&format!("add {key} 0 60 36\r\n{TOKEN}\r\n"), "\r\n").unwrap() == "STORED\r\n"
    });
}

#[test]
fn memory_table_needs_no_prefix_and_no_wait() {
    let sandbox = Sandbox::new();
    let file = sandbox.write("etc.toml", "[lock.memory]\nexpiration = '30s'");
    let locks = futures::executor::block_on(redlock::Locks::from_toml(file)).unwrap().blocking();

    assert!(locks.lock("a").try_acquire().unwrap().is_some());
}
