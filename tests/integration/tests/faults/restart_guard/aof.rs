//! `trustAof`: a restart forgets nothing where every write was on disk before it was answered, on both sides of the restart.

use std::fs;

use futures::executor::block_on;
use redlock::BuildError;
use redlock::backend::redis::RedisConfig;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::{RedisOptions, RedisServer};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::eventually;

use super::{MARKER, MAX_TTL, eventually_forgotten, incarnation, judged, locks_on};

/// A server that writes through to disk, and may be asked whether it does.
pub(super) fn durable(redis: RedisKind) -> RedisOptions {
    let rights = RedisConfig::new("localhost").restart_guard(true).trust_aof(true).acl_rule();
    redis.options().persistent().rights(rights)
}

fn is_noted(server: &RedisServer) -> bool {
    server.command(&["GET", MARKER]).unwrap().text().unwrap().contains(" a ")
}

#[test]
fn both_sides_of_the_restart_must_write_through() {
    for (before, after) in
        [("always", "always"), ("everysec", "always"), ("always", "everysec"), ("everysec", "everysec")]
    {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("fsync.conf");
        let set_fsync = |policy: &str| fs::write(&file, format!("appendfsync {policy}\n")).unwrap();
        set_fsync(before);
        let options = durable(RedisKind::Installed).args(["--include", file.to_str().unwrap()]);
        let server = options.start().unwrap();
        let policy = || server.command(&["CONFIG", "GET", "appendfsync"]).unwrap().texts()[1].clone();
        assert_eq!(policy(), before);
        let locks = locks_on(&server, true, true);
        let earlier = incarnation(&locks);
        server.kill();
        set_fsync(after);
        server.restart().unwrap();
        assert_eq!(policy(), after);
        let is_kept = judged(&locks) == earlier;
        assert_eq!(is_kept, (before, after) == ("always", "always"), "{before}, {after}");
    }
}

#[test]
fn a_server_that_stops_to_write_through_is_trusted_no_longer() {
    let server = durable(RedisKind::Installed).start().unwrap();
    let locks = locks_on(&server, true, true);
    let earlier = incarnation(&locks);
    assert!(is_noted(&server));
    server.command(&["CONFIG", "SET", "appendfsync", "everysec"]).unwrap();
    eventually("the marker says so", || {
        let _ = block_on(locks.lock("any").try_acquire());
        !is_noted(&server)
    });
    assert_eq!(incarnation(&locks), earlier, "nothing has been forgotten yet");
    // It comes back with the policy of its command line.
    server.restart().unwrap();
    eventually_forgotten(&locks, earlier);
}

on_every_redis!(
    a_restart_with_a_log_that_was_rewritten_forgets_nothing,
    a_server_that_does_not_sync_while_it_saves_is_not_trusted,
    a_replica_that_was_promoted_is_not_trusted,
);

fn a_restart_with_a_log_that_was_rewritten_forgets_nothing(redis: RedisKind) {
    let server = durable(redis).start().unwrap();
    let earlier = incarnation(&locks_on(&server, true, true));
    assert!(earlier.is_some());
    server.command(&["BGREWRITEAOF"]).unwrap();
    eventually("the log is rewritten", || {
        let info = server.command(&["INFO", "persistence"]).unwrap();
        ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"]
            .iter()
            .all(|line| info.text().unwrap().contains(line))
    });
    // The one who has judged it leaves what the next one needs.
    for _ in 0..3 {
        assert_eq!(judged(&locks_on(&server, true, false)), earlier);
        server.restart().unwrap();
    }
}

fn a_server_that_does_not_sync_while_it_saves_is_not_trusted(redis: RedisKind) {
    let server = durable(redis).arg("--no-appendfsync-on-rewrite", "yes").start().unwrap();
    let earlier = incarnation(&locks_on(&server, true, true));
    server.restart().unwrap();
    assert_ne!(judged(&locks_on(&server, true, false)), earlier);
}

/// Its log has the marker. After a restart no id shows any more that it was a replica.
fn a_replica_that_was_promoted_is_not_trusted(redis: RedisKind) {
    let master = durable(redis).arg("--repl-diskless-sync-delay", "0").start().unwrap();
    let earlier = incarnation(&locks_on(&master, true, true));
    for restarts in [false, true] {
        let replica = master.start_replica().unwrap();
        replica.promote().unwrap();
        if restarts {
            replica.restart().unwrap();
        }
        assert!(is_noted(&replica));
        assert_ne!(judged(&locks_on(&replica, true, false)), earlier, "restarted: {restarts}");
    }
}

#[test]
fn a_server_that_may_not_be_asked_how_it_writes_is_an_error() {
    let server = durable(RedisKind::Installed).start().unwrap();
    server
        .command(&["ACL", "SETUSER", "locker", "on", ">secret-of-the-test", "~*", "+@all", "-config"])
        .unwrap();
    let builder =
        || builder_of(vec![format!("redis://locker:secret-of-the-test@{}", server.address())], MAX_TTL);
    let refused = block_on(builder().trust_aof(true).build()).unwrap_err();
    let BuildError::Misconfigured { nodes } = &refused else { panic!("{refused}") };
    assert_eq!(nodes[0].kind, NodeErrorKind::Denied);
    let text = refused.to_string();
    for expected in ["CONFIG GET", "trustAof", "NOPERM", &server.address()] {
        assert!(text.contains(expected), "{text} lacks {expected}");
    }
    assert!(!text.contains("secret-of-the-test"));
    // Without trust nobody asks.
    block_on(builder().build()).unwrap();
}
