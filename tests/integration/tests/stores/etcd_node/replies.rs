//! The errors of etcd. Some concern one member only, and some follow a request that took effect.

use redlock::node::{Description, Effect, NodeErrorKind, RevokeRequest};
use redlock_testkit::asking::{extension, from_now, owner, ttl};

use super::*;
use crate::etcd_node::relay::{Answer, Relay};

#[test]
fn unavailable_member_is_skipped() {
    let ensemble = start_unsynced(1);
    let good = ensemble.member(0).address();
    for error in ["etcdserver: too many requests", "etcdserver: not capable"] {
        let relay = Relay::to(good.clone());
        relay.refuses("", error);
        let node = asking_at(&[&relay.address, &good]);
        for number in 0..20 {
            lock_once(&node, "a", number);
        }
        assert!((1..20).contains(&relay.given()), "{error}: it was asked {} times", relay.given());

        // Without another member the error is returned, and the next request tries the same member.
        let alone = asking_at(&[&relay.address]);
        for _ in 0..3 {
            let failure = acquire(&alone, "a", 1, 60_000).unwrap_err();
            assert!(matches!(failure.kind, NodeErrorKind::Overloaded | NodeErrorKind::NotReady), "{failure}");
            assert!(failure.detail.contains(error.trim_start_matches("etcdserver: ")), "{failure}");
            assert_eq!(failure.effect, Effect::None);
        }
        relay.be_honest();
        lock_once(&alone, "a", 1);
    }
    assert_no_lease_is_left(&ensemble);
}

#[test]
fn applied_extension_with_an_error_reply_keeps_the_lock() {
    let ensemble = start_unsynced(1);
    let good = ensemble.member(0).address();
    let relay = Relay::to(good.clone());
    let node = asking_at(&[&relay.address]);
    for error in ["etcdserver: server stopped", "etcdserver: mvcc: database space exceeded", "raft: stopped"]
    {
        assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
        relay.answers(Answer { to: "Txn", error, carried_out: true });
        // An extension with a description needs no read first.
        let mut request = extension("a", 1, 60_000);
        request.description = Some(Description::new("web-3"));
        let failure = block_on(Arc::clone(&node).extend(request)).unwrap_err();
        assert_eq!(failure.effect, Effect::Unknown, "{failure}");
        relay.be_honest();
        // The holder relies on the earlier expiry. A wrongly revoked lease would show at once.
        for _ in 0..50 {
            assert!(look(&node, "a").held, "{error}");
        }
        assert!(is_granted(&extend(&node, "a", 1, 60_000)));
        assert!(release(&node, "a", 1).unwrap().was_held);
    }
    assert_no_lease_is_left(&ensemble);

    // The retry on another member finds the effect of the first attempt.
    // Both addresses lead through one relay, so it does not matter which is tried first.
    let alias = Relay::to(relay.address.clone());
    let node = asking_at(&[&relay.address, &alias.address]);
    let stop =
        relay.answers_once(Answer { to: "Txn", error: "etcdserver: server stopped", carried_out: true });
    assert!(is_granted(&acquire(&node, "b", 1, 60_000)));
    stop.wait();
    let first = lease_of(&ensemble, "redlock:b");
    assert!(is_granted(&extend(&node, "b", 1, 60_000)));
    let second = lease_of(&ensemble, "redlock:b");
    assert!(release(&node, "b", 1).unwrap().was_held);

    // A hedged request for a lease can leave an empty one behind, which expires by itself.
    eventually("the leases of the lock are revoked", || {
        !ensemble.leases().unwrap().iter().any(|lease| [first, second].contains(lease))
    });
}

/// A late copy of the acquire could otherwise create the lock again.
#[test]
fn failed_revoke_is_repeated_after_the_release() {
    let ensemble = start_unsynced(1);
    let relay = Relay::to(ensemble.member(0).address());
    let node = asking_at(&[&relay.address]);
    assert!(is_granted(&acquire(&node, "a", 1, 600_000)));
    let lease = lease_of(&ensemble, "redlock:a");

    let error = "etcdserver: too many requests";
    relay.refuses("LeaseRevoke", error);
    assert!(release(&node, "a", 1).unwrap().was_held);
    eventually("the revokes fail for some seconds", || relay.given() >= 3);

    relay.be_honest();
    eventually("the lease is revoked", || !ensemble.leases().unwrap().contains(&lease));
}

#[test]
fn failed_revoke_is_not_repeated_while_the_lock_is_held() {
    const EXTENSIONS: usize = 8;

    let ensemble = start_unsynced(1);
    let relay = Relay::to(ensemble.member(0).address());
    let node = asking_at(&[&relay.address]);
    relay.refuses("LeaseRevoke", "etcdserver: too many requests");
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));

    for count in 1..=EXTENSIONS {
        assert!(is_granted(&extend(&node, "a", 1, 60_000)));
        eventually("the emptied lease is revoked", || relay.given() >= count);
    }

    assert_eq!(relay.calls("LeaseRevoke"), EXTENSIONS);
}

#[test]
fn no_error_ends_the_lock_of_an_applied_extension() {
    let ensemble = start_unsynced(1);
    let observer = start(config(&ensemble));
    let relay = Relay::to(ensemble.member(0).address());

    // The second error claims that the request had no effect.
    for (error, effect) in
        [("received fatal alert: BadRecordMac", Effect::Unknown), ("etcdserver: no leader", Effect::None)]
    {
        let holder = asking_at(&[&relay.address]);
        assert!(is_granted(&acquire(&holder, error, 1, 600_000)));
        relay.answers_once(Answer { to: "Txn", error, carried_out: true });

        // An extension with a description needs no read first.
        let mut request = extension(error, 1, 600_000);
        request.description = Some(Description::new("web-3"));
        let failure = block_on(Arc::clone(&holder).extend(request)).unwrap_err();

        assert_eq!(failure.effect, effect, "{failure}");
        for _ in 0..50 {
            assert!(look(&observer, error).held, "{error}");
        }
    }
}

#[test]
fn applied_revocation_with_an_error_reply_keeps_the_name_taken() {
    let ensemble = start_unsynced(1);
    let holder = start(config(&ensemble));
    let relay = Arc::new(Relay::to(ensemble.member(0).address()));
    let alias = Relay::to(relay.address.clone());

    // With a second address, the client repeats the transaction, and its comparison then fails.
    for (lock, addresses) in [("a", vec![&*relay.address]), ("b", vec![&*relay.address, &*alias.address])] {
        assert!(is_granted(&acquire(&holder, lock, 1, 600_000)));
        // The transaction that writes the tombstone is the first one after the grant of its lease.
        let faulty = Arc::clone(&relay);
        relay.before_next("LeaseGrant", move || {
            faulty.answers_once(Answer { to: "Txn", error: "etcdserver: server stopped", carried_out: true });
        });

        let revoker = asking_at(&addresses);
        let request = RevokeRequest::new(name(lock), owner(1), ttl(60_000), from_now(20_000));
        let reply = block_on(Arc::clone(&revoker).revoke(request));

        assert_eq!(is_granted(&reply), addresses.len() > 1, "{reply:?}");
        // The holder still relies on its expiry. A wrongly revoked lease would show at once.
        for _ in 0..50 {
            let remaining = look(&holder, lock).remaining;
            assert!(remaining > Some(millis(300_000)), "{lock} has {remaining:?} left");
        }
        assert!(!is_granted(&extend(&holder, lock, 1, 600_000)));
    }
}

#[test]
fn permission_change_fails_no_request() {
    let ensemble = start_with_signed_tokens("5m");
    let node = start(config(&ensemble));
    block_on(Arc::clone(&node).probe()).unwrap();
    for number in 0..5 {
        // This outdates the revision of all auth tokens.
        ensemble.ask("auth/role/add", &format!(r#"{{"name":"role-{number}"}}"#)).unwrap();
        assert!(is_granted(&acquire(&node, "a", number, 60_000)));
        ensemble.ask("auth/role/delete", &format!(r#"{{"role":"role-{number}"}}"#)).unwrap();
        assert!(release(&node, "a", number).unwrap().was_held);
    }
}

#[test]
fn failed_read_of_the_remaining_time_shortens_no_lock() {
    let [ensemble, lagging] = start_with_equal_ids();
    let holder = start(config(&ensemble));
    assert!(is_granted(&acquire(&holder, "a", 1, 600_000)));

    // This client has not made the lease, so it must ask for its remaining time.
    let relay = Relay::to(ensemble.member(0).address());
    let other = asking_at(&[&relay.address]);
    let error = "etcdserver: too many requests";
    relay.refuses("LeaseTimeToLive", error);

    // This one asks a leader that does not know the lease yet.
    let diverting = Relay::to(ensemble.member(0).address());
    diverting.divert("LeaseTimeToLive", lagging.member(0).address());
    let misled = asking_at(&[&diverting.address]);

    let replies =
        [extend(&other, "a", 1, 60_000), acquire(&other, "a", 1, 60_000), extend(&misled, "a", 1, 60_000)];
    let remaining = look(&holder, "a").remaining.unwrap();
    assert!(remaining > millis(300_000), "shortened to {remaining:?}");
    for reply in replies {
        assert_eq!(reply.unwrap_err().effect, Effect::None);
    }

    // The failure leaves no wrong end behind for the next extension.
    relay.be_honest();
    assert!(is_granted(&extend(&other, "a", 1, 60_000)));
    assert!(look(&holder, "a").remaining.unwrap() > millis(300_000));
}
