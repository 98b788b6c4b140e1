//! Redis 6.0, imitated by its restrictions.

use std::sync::Arc;

use futures::executor::block_on;
use redlock::node::{LockMode, Node, NodeErrorKind};
use redlock_testkit::asking::{acquisition, is_granted, name};

use super::imitation::{REDIS_6_0, connect};

#[test]
#[ignore = "second tier: needs much CPU time"]
fn keeps_the_contract() {
    REDIS_6_0.start().conformance().assert_ok();
}

#[test]
fn wakeups_need_hello() {
    let imitation = REDIS_6_0.start();
    let config = imitation.config().restart_guard(false).login("locker", "pw");
    // Only the watch of a held name waits for the connection for wake-ups.
    imitation.server().command(&["SET", "redlock:a", "theirs"]).unwrap();
    let watch = |change| {
        imitation.server().command(&["ACL", "SETUSER", "locker", change]).unwrap();
        let node = connect(config.clone());
        block_on(Arc::clone(&node).watch(name("a"))).map(drop)
    };
    watch(">pw").unwrap();
    let error = watch("-hello").unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
    assert!(error.detail.contains("+hello"), "{error}");
}

/// Without PXAT, the key could expire after its last entry. Each write would then prolong all
/// readers.
#[test]
fn writes_do_not_prolong_other_readers() {
    let imitation = REDIS_6_0.start();
    let node = connect(imitation.config().restart_guard(false));
    let read = |owner| {
        let mut request = acquisition("a", owner, 600_000);
        request.mode = LockMode::Shared;
        assert!(is_granted(&block_on(Arc::clone(&node).acquire(request))));
    };
    let stored = || imitation.server().command(&["GET", "redlock:a"]).unwrap().text().unwrap().to_owned();
    read(1);
    let first = stored();
    (0..300).for_each(|_| read(2));
    assert!(stored().starts_with(&first), "{first}{}", stored());
}
