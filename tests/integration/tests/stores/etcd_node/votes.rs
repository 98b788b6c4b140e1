//! The effects of operations on keys and leases.

use std::time::Instant;

use redlock::node::Released;

use super::*;

#[test]
fn extension_moves_the_key_to_a_new_lease() {
    let ensemble = start_unsynced(1);
    let [node, another] = [(); 2].map(|()| start(config(&ensemble)));
    assert!(is_granted(&acquire(&node, "a", 0xab, 60_000)));
    assert_eq!(ensemble.value("redlock:a").unwrap(), Some("ab".repeat(20)));
    assert_eq!(ensemble.lock_keys().unwrap(), ["redlock:a"]);
    // A foreign key without a lease never expires.
    ensemble.put("redlock:for-ever", "theirs").unwrap();
    assert_eq!(refusal(acquire(&node, "for-ever", 1, 1_000), RefusalReason::Held), None);
    assert_eq!(release(&node, "for-ever", 1).unwrap(), Released::new(false, true));
    assert!(look(&node, "for-ever").held);

    // Revoking the old lease deletes no key.
    let old = lease_of(&ensemble, "redlock:a");
    assert!(is_granted(&extend(&node, "a", 0xab, 120_000)));
    assert_ne!(old, lease_of(&ensemble, "redlock:a"));
    eventually("the old lease is revoked", || !ensemble.leases().unwrap().contains(&old));
    let is_long = || look(&node, "a").remaining.is_some_and(|left| left > millis(60_000));
    assert!(is_long());
    // An extension never shortens the lock, even from a client that knows no lease or an outdated
    // one.
    assert!(is_granted(&extend(&another, "a", 0xab, 1_000)) && is_long());
    assert!(is_granted(&extend(&node, "a", 0xab, 1_000)) && is_long());
    assert!(release(&node, "a", 0xab).unwrap().was_held);

    // A lock whose lease has ended is gone.
    assert!(is_granted(&acquire(&node, "lost", 1, 60_000)));
    ensemble.revoke(lease_of(&ensemble, "redlock:lost")).unwrap();
    refusal(extend(&node, "lost", 1, 60_000), RefusalReason::Missing);
    assert_no_lease_is_left(&ensemble);
    assert_eq!(ensemble.lock_keys().unwrap(), ["redlock:for-ever"]);
}

/// A repeated acquire takes several steps. The release stands for an expiry between them.
#[test]
fn repeated_acquire_is_granted_if_its_lock_ends_meanwhile() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));
    let other = start(config(&ensemble));

    for round in 0..12 {
        let lock = format!("ending-{round}");
        let started = Instant::now();
        assert!(is_granted(&acquire(&other, &lock, 1, 60_000)));
        let first_step = started.elapsed();

        let vote = std::thread::scope(|scope| {
            let repeated = scope.spawn(|| acquire(&node, &lock, 1, 60_000));
            std::thread::sleep(first_step);
            release(&other, &lock, 1).unwrap();
            repeated.join().unwrap()
        });
        assert!(is_granted(&vote), "{vote:?}");
    }
}

#[test]
fn short_extensions_do_not_push_a_distant_end() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));
    let requested = Instant::now();
    assert!(is_granted(&acquire(&node, "a", 1, 600_000)));

    // Each extension finds a fraction of a second, which it must round up.
    let granted = Instant::now();
    while granted.elapsed() < millis(2_000) {
        assert!(is_granted(&extend(&node, "a", 1, 60_000)));
        std::thread::sleep(millis(200));
    }
    assert!(is_granted(&extend(&node, "a", 1, 60_000)));

    let remaining = millis(1_000 * ensemble.lease_lasts(lease_of(&ensemble, "redlock:a")).unwrap().unwrap());
    assert!(remaining <= millis(598_000), "pushed to {remaining:?}");
    assert!(remaining + requested.elapsed() >= millis(599_000), "shortened to {remaining:?}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn lock_is_free_after_the_time_in_any_reply() {
    let ensemble = start_unsynced(1);
    let node = start(config(&ensemble));

    // etcd deletes expired keys twice a second, so the rounds begin at different phases.
    for round in 0..3 {
        let lock = format!("round-{round}");
        std::thread::sleep(millis(150 * round));
        assert!(is_granted(&acquire(&node, &lock, 1, 2_000)));

        let mut free_at = Instant::now() + millis(60_000);
        loop {
            let sent = Instant::now();
            let vote = acquire(&node, &lock, 2, 60_000);
            if is_granted(&vote) {
                break;
            }

            assert!(sent < free_at, "still held {:?} after the predicted end", sent - free_at);
            let predictions = [refusal(vote, RefusalReason::Held), look(&node, &lock).remaining];
            for remaining in predictions.into_iter().flatten() {
                free_at = free_at.min(Instant::now() + remaining);
            }
            std::thread::sleep(millis(20));
        }
    }
}
