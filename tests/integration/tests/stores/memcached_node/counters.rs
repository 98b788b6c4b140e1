//! Fencing counters: items of their own, which can be lost without their locks.

use redlock_testkit::asking::{counter, fenced, owner};

use super::*;

#[test]
fn counter_outlives_its_lock_and_restarts_from_server_time() {
    let (server, node) = server();
    let hint = stat(&server, "time") * 1_000_000;
    let first = counter(fenced(&node, "a", 1, hint, 3));
    assert!(first >= hint - 3_000_000 && first <= hint + 60_000_000, "{first} for {hint}");
    assert!(release(&node, "a", 1).unwrap().was_held);
    assert!(left(&server, "#redlock:aux:redlock:a").unwrap() >= 630, "TTL and retention");
    counter(fenced(&node, "a", 2, 0, 3));
    ask(&server, "delete #redlock:aux:redlock:a");
    assert!(counter(fenced(&node, "a", 2, hint, 1)) >= hint - 3_000_000);
}

#[test]
fn missed_counter_write_never_reuses_the_previous_token() {
    let (server, node) = server();
    let before = counter(fenced(&node, "a", 1, stat(&server, "time") * 1_000_000, 1));
    assert!(release(&node, "a", 1).unwrap().was_held);
    // The next owner stored its lock, and was disconnected before it stored the counter.
    ask(&server, &format!("add redlock:a 0 60 40\r\n{}", owner(2).to_hex()));
    assert!(counter(fenced(&node, "a", 2, 0, 1)) > before);
}
