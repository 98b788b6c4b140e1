//! The stored keys, and the treatment of foreign ones.

use std::time::Duration;

use redlock::node::{Inspection, OwnerId, Raise, RefusalReason, Released, Reply};
use redlock_testkit::asking::extension;

use super::*;

fn pttl(server: &RedisServer, key: &str) -> i64 {
    server.command(&["PTTL", key]).unwrap().integer().unwrap()
}

#[test]
fn key_is_a_hex_owner_string_with_a_ttl() {
    let (server, node) = server();
    assert!(is_granted(&acquire(&node, "a", 0xab, 60_000)));
    assert_eq!(say(&server, &["TYPE", "redlock:a"]), "string");
    assert_eq!(say(&server, &["GET", "redlock:a"]), "ab".repeat(20));
    assert!((10_000..=60_000).contains(&pttl(&server, "redlock:a")));
    assert_eq!(server.keys().unwrap(), ["redlock:a"], "nothing else is written");
    // An extension gives no expiry to a key that has none.
    server.command(&["PERSIST", "redlock:a"]).unwrap();
    assert!(is_granted(&extend(&node, "a", 0xab, 1_000)));
    assert_eq!(pttl(&server, "redlock:a"), -1);
}

#[test]
fn foreign_keys_and_ours_exclude_each_other() {
    let (server, node) = server();
    assert_eq!(say(&server, &["SET", "redlock:a", "theirs", "NX", "PX", "60000"]), "OK");
    assert!(refusal(acquire(&node, "a", 1, 1_000), RefusalReason::Held).is_some());
    assert_eq!(release(&node, "a", 1).unwrap(), Released::new(false, true));
    assert_eq!(say(&server, &["GET", "redlock:a"]), "theirs");
    assert_eq!(say(&server, &["SET", "redlock:for-ever", "x"]), "OK");
    assert_eq!(refusal(acquire(&node, "for-ever", 1, 1_000), RefusalReason::Held), None);
    let theirs = Inspection::new(true, None).of_owner(OwnerId::of_stored(b"x"), None);
    assert_eq!(look(&node, "for-ever"), theirs);
    assert!(is_granted(&acquire(&node, "ours", 1, 60_000)));
    assert_eq!(say(&server, &["SET", "redlock:ours", "theirs", "NX", "PX", "60000"]), "");
}

#[test]
fn extension_prolongs_a_stored_counter() {
    const COUNTER: &str = "#redlock:aux:{redlock:a}";
    let (server, node) = server();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    server.command(&["SET", COUNTER, "7", "PX", "60000"]).unwrap();
    let mut request = extension("a", 1, 600_000);
    request.fence = Some(Raise::new(7, Duration::from_secs(600)));
    let reply = block_on(node.extend(request)).unwrap();
    assert!(matches!(&reply, Reply::Granted(grant) if grant.counter == Some(7)), "{reply:?}");
    assert_eq!(say(&server, &["GET", COUNTER]), "7");
    assert!(pttl(&server, "redlock:a") > 60_000 && pttl(&server, COUNTER) > 600_000);
}
