//! A server whose memory is full grants no new lock, but holders can renew and release.

use redlock::FencingToken;
use redlock::node::{Effect, MemoryStatus, NodeErrorKind, Raise};
use redlock_testkit::asking::{RETENTION, counter, extension, fenced};
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LONG, eventually, patient};

use super::refusals::mark;
use super::*;

on_every_redis!(
    locks_are_renewed_and_released_over_a_new_connection,
    locks_are_renewed_and_released_without_script_load,
    refused_script_load_is_reported,
    its_marker_can_be_changed,
    lock_is_renewed_after_a_backup_without_script_load,
);

fn fill(server: &RedisServer) {
    server.command(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]).unwrap();
    server.command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
}

/// Forces a reconnect, and then renews and releases the node's lock.
fn renew_and_release(server: &RedisServer, node: &Arc<RedisNode>) {
    let before = server.command(&["CLIENT", "ID"]).unwrap().integer();
    server.command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    eventually("the node has connected anew", || {
        let clients = server.command(&["CLIENT", "LIST", "TYPE", "normal"]).unwrap();
        let is_new = |line: &str| line.contains("user=locker") && id(line) > before;
        clients.text().unwrap().lines().any(is_new) && block_on(Arc::clone(node).probe()).is_ok()
    });
    let error = fenced(node, "b", 1, 1, 1).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::ReadOnly, Effect::None), "{error}");
    assert!(error.to_string().contains("raise maxmemory"), "{error}");
    let mut extension = extension("a", 1, 120_000);
    extension.fence = Some(Raise::new(FencingToken::MAX / 2, RETENTION));
    assert_eq!(counter(block_on(Arc::clone(node).extend(extension))), FencingToken::MAX / 2);
    assert!(!release(node, "a", 2).unwrap().was_held, "it is another's");
    assert!(release(node, "a", 1).unwrap().was_held);
    assert_eq!(server.lock_keys().unwrap(), [""; 0]);
}

fn id(client: &str) -> Option<i64> {
    client.strip_prefix("id=")?.split(' ').next()?.parse().ok()
}

fn locks_are_renewed_and_released_over_a_new_connection(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server));
    assert!(is_granted(&fenced(&node, "a", 1, 1, 1)));
    fill(&server);
    renew_and_release(&server, &node);
}

/// Makes the proxy refuse SCRIPT LOAD, as Valkey after 9.1 does when its memory is full.
fn takes_no_scripts(server: &RedisServer, way: &HostileServer) {
    server.command(&["ACL", "SETUSER", "locker", "-script"]).unwrap();
    let refusal = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    way.on("SCRIPT LOAD", Treatment::Replace(refusal.into()));
}

fn locks_are_renewed_and_released_without_script_load(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let way = HostileServer::before(&server);
    let node = connected(redis_config(&way.url()));
    assert!(is_granted(&fenced(&node, "a", 1, 1, 1)));
    fill(&server);
    takes_no_scripts(&server, &way);
    // A new client has not loaded the scripts itself.
    drop(node);
    renew_and_release(&server, &connected(redis_config(&way.url())));
}

fn refused_script_load_is_reported(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let way = HostileServer::before(&server);
    fill(&server);
    takes_no_scripts(&server, &way);
    let node = connected(redis_config(&way.url()));
    let error = release(&node, "a", 1).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::ReadOnly, Effect::None), "{error}");
    assert!(
        error.to_string().contains("refuses to load them") && error.to_string().contains("maxmemory"),
        "{error}"
    );
    let found = block_on(Arc::clone(&node).examine()).unwrap().findings;
    assert!(found.iter().any(|found| found.code() == "refuses-writes"), "{found:?}");
    // The node grants as soon as memory is available.
    server.command(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
    server.command(&["ACL", "SETUSER", "locker", "+script|load"]).unwrap();
    way.be_honest();
    eventually("it grants", || is_granted(&fenced(&node, "a", 1, 1, 1)));
}

/// Otherwise no lock could be renewed there after a backup has changed the server's ids.
fn its_marker_can_be_changed(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server).restart_guard(true));
    fill(&server);
    assert!(matches!(mark(&node).unwrap(), MemoryStatus::Marked(_)));
}

fn lock_is_renewed_after_a_backup_without_script_load(redis: RedisKind) {
    let server = redis.options().arg("--repl-diskless-sync-delay", "0").start().unwrap();
    say(&server, &["ACL", "SETUSER", "locker", "+config|get"]);
    let way = HostileServer::before(&server);
    let locks = block_on(patient().nodes([way.url()]).ttl(LONG).max_ttl(LONG).init()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    let marker = || say(&server, &["GET", "#redlock:marker"]);
    let before = marker();

    // A replica changes the replication id, as a backup does. A new connection notices that at once.
    drop(server.start_replica().unwrap());
    fill(&server);
    takes_no_scripts(&server, &way);
    say(&server, &["CLIENT", "KILL", "USER", "locker"]);
    eventually("the lock is renewed", || block_on(guard.extend()).is_ok());
    assert_eq!(marker(), before);

    say(&server, &["CONFIG", "SET", "maxmemory", "0"]);
    say(&server, &["ACL", "SETUSER", "locker", "+script|load"]);
    way.be_honest();
    say(&server, &["CLIENT", "KILL", "USER", "locker"]);
    eventually("the marker is updated", || marker() != before);
    eventually("the lock is renewed", || block_on(guard.extend()).is_ok());
}

#[test]
fn limit_on_tracked_keys_loses_no_notification() {
    let server = RedisServer::options().arg("--tracking-table-max-keys", "2").start().unwrap();
    let builder = patient().restart_guard(false);
    let locks = block_on(builder.nodes([server.url()]).build()).unwrap();
    let watch = |lock: &str| block_on(Arc::clone(&locks.nodes()[0]).watch(name(lock))).unwrap();

    server.command(&["SET", "redlock:held", "other", "EX", "300"]).unwrap();
    let held = watch("held");
    let waiter = std::thread::spawn(move || block_on(held));

    // Nobody writes these keys, so only the limit removes them. Redis evicts at random, and so hits
    // the held key too.
    let mut names = 0;
    eventually("the table is at its limit", || {
        names += 1;
        drop(watch(&format!("once:{names}")));
        let stats = server.command(&["INFO", "stats"]).unwrap();
        names >= 30 && stats.text().unwrap().contains("tracking_total_keys:2\r")
    });

    server.command(&["DEL", "redlock:held"]).unwrap();
    eventually("the waiter is notified", || waiter.is_finished());
    waiter.join().unwrap().unwrap();
}
