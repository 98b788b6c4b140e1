//! The refusals of each server version are classified at once, and reported with advice.

use redlock::node::{Effect, Incarnation, Mark, MarkRequest, MemoryStatus, NodeErrorKind, NodeSetConfig};
use redlock_testkit::asking::acquisition;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;

use super::together::{crowd, together};
use super::*;

on_every_redis!(
    denied_command_or_key_shows_the_acl_rule,
    wrong_key_type_is_a_permanent_error,
    missing_replicas_fail_every_vote,
    a_new_server_whose_marker_cannot_be_written_says_why,
    permanent_errors_are_reported_on_connect,
);

/// The errors of one single request and of a batch.
fn errors(node: &Arc<RedisNode>, lock: &str) -> Vec<NodeError> {
    let alone = acquire(node, lock, 1, 60_000).unwrap_err();
    let _crowd = crowd(node);
    let requests = (2..5).map(|owner| Arc::clone(node).acquire(acquisition(lock, owner, 60_000)));
    let in_a_batch = together(requests).into_iter().map(|reply| reply.unwrap_err());
    [alone].into_iter().chain(in_a_batch).collect()
}

fn denied_command_or_key_shows_the_acl_rule(redis: RedisKind) {
    for (change, missing) in [(&["-set"][..], " +set "), (&["resetkeys", "~#redlock:*"], "~redlock:*")] {
        let server = redis.options().start().unwrap();
        let node = connected(config(&server));
        server.command(&[&["ACL", "SETUSER", "locker"], change].concat()).unwrap();

        for error in errors(&node, "a") {
            assert_eq!((error.kind, error.effect), (NodeErrorKind::Denied, Effect::None), "{error}");
            assert!(error.to_string().contains(missing), "{error}");
        }
    }
}

fn wrong_key_type_is_a_permanent_error(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server));
    // Error codes in a lock's name must not cause a reconnect.
    let lock = "READONLY: OOM";
    server.command(&["RPUSH", &format!("redlock:{lock}"), "x"]).unwrap();

    let other_operations = [
        extend(&node, lock, 1, 1_000).unwrap_err(),
        release(&node, lock, 1).unwrap_err(),
        block_on(Arc::clone(&node).inspect(name(lock))).unwrap_err(),
    ];
    for error in errors(&node, lock).into_iter().chain(other_operations) {
        assert_eq!((error.kind, error.effect), (NodeErrorKind::WrongType, Effect::None), "{error}");
        assert!(!error.kind.is_transient());
    }

    assert_eq!(say(&server, &["LPOP", &format!("redlock:{lock}")]), "x");
    assert!(is_granted(&acquire(&node, "b", 1, 1_000)), "the connection is as good as before");
}

fn missing_replicas_fail_every_vote(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server));
    server.command(&["CONFIG", "SET", "min-replicas-to-write", "1"]).unwrap();
    if redis == RedisKind::Redis6_2 {
        // Scripts on this version write despite missing replicas.
        assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
        return;
    }
    for error in errors(&node, "a") {
        assert_eq!((error.kind, error.effect), (NodeErrorKind::ReadOnly, Effect::None), "{error}");
        assert!(error.to_string().contains("min-replicas-to-write"), "{error}");
    }
}

fn a_new_server_whose_marker_cannot_be_written_says_why(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let node = connected(config(&server).restart_guard(true));
    // Scripts on Redis 6.2 write despite missing replicas.
    let refuse = ["ACL", "SETUSER", "locker", "-set"];
    let (change, kind, word) = match redis {
        RedisKind::Redis6_2 => (&refuse[..], NodeErrorKind::Denied, "+set"),
        _ => (
            &["CONFIG", "SET", "min-replicas-to-write", "1"][..],
            NodeErrorKind::ReadOnly,
            "min-replicas-to-write",
        ),
    };
    server.command(change).unwrap();
    assert_eq!(mark(&node).unwrap_err().kind, kind);
    let error = acquire(&node, "a", 1, 60_000).unwrap_err();
    assert_eq!((error.kind, error.effect), (kind, Effect::None), "{error}");
    assert!(error.to_string().contains(word), "{error}");
    server.command(&["ACL", "SETUSER", "locker", "+set"]).unwrap();
    server.command(&["CONFIG", "SET", "min-replicas-to-write", "0"]).unwrap();
    mark(&node).unwrap();
    eventually("it grants", || is_granted(&acquire(&node, "a", 1, 60_000)));
}

/// Admits the node at once.
pub(crate) fn mark(node: &Arc<RedisNode>) -> Result<MemoryStatus, NodeError> {
    let mark = Mark::Init { incarnation: Incarnation::new(7), floor: 1 };
    let config = NodeSetConfig::new(1, 0, 1, 1, millis(60_000));
    block_on(Arc::clone(node).mark(MarkRequest::new(config, mark)))
}

fn permanent_errors_are_reported_on_connect(redis: RedisKind) {
    let server = redis.options().arg("--databases", "2").start().unwrap();
    for (config, kind) in [
        (config(&server).password("wr0ng-one"), NodeErrorKind::Denied),
        (config(&server).username("nobody"), NodeErrorKind::Denied),
        (admin(&server).db(2), NodeErrorKind::Unsupported),
    ] {
        let error = probe(config).unwrap_err();
        assert_eq!((error.kind, error.effect), (kind, Effect::None), "{error}");
        assert!(!error.kind.is_transient() && !error.to_string().contains("wr0ng"), "{error}");
    }
    server.command(&["CONFIG", "SET", "requirepass", "s3cret"]).unwrap();
    for config in [admin(&server), admin(&server).password("wr0ng-one")] {
        let error = probe(config).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
        assert!(!error.to_string().contains("wr0ng"), "{error}");
    }
}
