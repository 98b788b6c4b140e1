//! The stored format of locks, their lifetime on a clock of whole seconds, and foreign values.

use redlock::node::NodeErrorKind;
use redlock_testkit::asking::{name, owner};

use super::*;

#[test]
fn lock_matches_due_and_its_ttl_does_not_creep() {
    let (server, node) = server();
    for _ in 0..20 {
        assert!(is_granted(&acquire(&node, "a", 1, 200_000)));
        assert!(is_granted(&extend(&node, "a", 1, 200_000)));
    }
    assert!((170..=206).contains(&left(&server, "redlock:a").unwrap()));
    // Flags 0, and the token as text.
    let value = server.talk("get redlock:a\r\n", "END\r\n").unwrap();
    assert_eq!(value, format!("VALUE redlock:a 0 40\r\n{}\r\nEND\r\n", "01".repeat(20)));
}

#[test]
fn a_ttl_that_memcached_cannot_keep_is_refused() {
    let (server, node) = server();
    let days = |days: u64| days * 86_400_000;
    for reply in [acquire(&node, "a", 1, days(30) + 1), extend(&node, "a", 1, days(365))] {
        let error = reply.unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Unsupported);
        assert!(error.to_string().contains("30 days"), "{error}");
    }
    // memcached would read a longer TTL as a timestamp in the past.
    assert!(is_granted(&acquire(&node, "a", 1, days(30))));
    assert!(left(&server, "redlock:a").unwrap() > 29 * 86_400);
}

#[test]
fn reused_cas_values_do_not_confuse_owners() {
    let (server, node) = server();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    let before = ask(&server, "mg redlock:a c");
    server.restart().unwrap();
    eventually("it is connected again", || is_granted(&acquire(&node, "a", 2, 60_000)));
    assert_eq!(ask(&server, "mg redlock:a c"), before, "the trap is there");
    refusal(extend(&node, "a", 1, 90_000), RefusalReason::Held);
    assert!(!release(&node, "a", 1).unwrap().was_held);
    assert!(look(&node, "a").held);
}

#[test]
fn foreign_value_under_a_lock_name_is_left_alone() {
    let (server, node) = server();
    store(&server, "redlock:a", &"x".repeat(100_000));
    assert_eq!(refusal(acquire(&node, "a", 1, 60_000), RefusalReason::Held), None);
    assert!(!release(&node, "a", 1).unwrap().was_held);
    store(&server, "#redlock:aux:redlock:b", "abc");
    let error = block_on(Arc::clone(&node).inspect(name("b"))).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::WrongType);
    assert!(error.to_string().contains("delete #redlock:aux:redlock:b"), "{error}");
    assert!(!format!("{node:?} {error:?}").contains(&owner(1).to_hex()));
}

#[test]
fn renewed_lock_ends_with_a_new_one() {
    let (server, node) = server();
    assert!(is_granted(&acquire(&node, "renewed", 1, 60_000)));

    // Each TTL is a little longer, as if that time had passed.
    for lasts in (60_000..65_000).step_by(500) {
        assert!(is_granted(&acquire(&node, &format!("before-{lasts}"), 2, lasts)));
        assert!(is_granted(&extend(&node, "renewed", 1, lasts)));
        assert!(is_granted(&acquire(&node, &format!("after-{lasts}"), 3, lasts)));

        let renewed = end(&server, "redlock:renewed");
        assert!(renewed >= end(&server, &format!("redlock:before-{lasts}")));
        assert!(renewed <= end(&server, &format!("redlock:after-{lasts}")));
    }
}

#[test]
fn renewal_never_shortens_the_write_of_another_client() {
    let (server, node) = server();
    let other = probe(config(&server)).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    assert!(is_granted(&extend(&other, "a", 1, 63_000)));

    for lasts in [10, 61_000, 62_000, 63_000, 64_000, 10] {
        let before = end(&server, "redlock:a");
        assert!(is_granted(&extend(&node, "a", 1, lasts)));
        assert!(end(&server, "redlock:a") >= before, "with a TTL of {lasts} ms");
    }
}
