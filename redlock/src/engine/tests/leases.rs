use futures::FutureExt;

use super::fixture::*;
use crate::engine::settings::DEFAULT_FENCING_RETENTION;
use crate::{ExtendError, Instant, Lock, LockState, LostReason, ReleaseError};

#[test]
fn validity_counts_from_before_the_request() {
    let fleet = Fleet::new(3);
    fleet.delay(0..3, Call::Acquire, 20 * MOMENT);
    fleet.delay(0..3, Call::Extend, 20 * MOMENT);

    let sent = fleet.time.now();
    let guard = fleet.acquire();
    assert!(guard.valid_until() < sent + TTL);

    let sent = fleet.time.now();
    assert!(fleet.run(guard.extend()).unwrap() < sent + TTL);
}

#[test]
fn grant_is_void_if_all_leases_were_given_up_during_its_round() {
    let fleet = Fleet::new(3);
    let restart_guard = fleet.monitor().restart_guard;
    fleet.delay(0..3, Call::Acquire, MOMENT);

    let result = fleet.interrupt(fleet.locks.lock(NAME).retries(0).acquire(), || {
        restart_guard.void_acquisitions(&mut restart_guard.state(), LostReason::OtherFleet);
    });
    assert!(result.unwrap().is_valid());
    assert_eq!(fleet.count(0, Call::Acquire), 2, "the lock comes from a second round");
}

#[test]
fn grant_is_lost_if_all_leases_were_given_up_before_it_had_a_guard() {
    use crate::engine::hold::lock_key::{LockKey, LockKind};

    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    let open = fleet.locks.client.open_leases.register(&guard.holds[0].lease, None).unwrap();
    let restart_guard = fleet.monitor().restart_guard;
    restart_guard.void_acquisitions(&mut restart_guard.state(), LostReason::OtherFleet);

    let key = LockKey { name: name(), kind: LockKind::Exclusive };
    let late = fleet.locks.client.adopt(open, &key, None);
    assert_eq!(late.lease().state(), LockState::Lost(LostReason::OtherFleet));
}

#[test]
fn raise_on_a_server_that_has_voted_already_does_not_count() {
    let fleet = Fleet::new(2);
    fleet.raise_floor(0, HIGH_TOKEN);
    fleet.delay(0..1, Call::Acquire, MOMENT);

    let result = fleet.interrupt(fleet.locks.lock(NAME).retries(0).acquire(), || fleet.server(1).store = 0);
    assert!(fleet.count(1, Call::Raise) > 0);
    assert_fails(&result, "it is the same server as node0");
}

#[test]
fn only_an_extension_that_restores_may_create_a_key() {
    let fleet = Fleet::new(3);
    fleet.fail(2..3, Call::Acquire);
    let guard = fleet.acquire();
    fleet.stores[0].evict(&name());
    fleet.run(guard.extend()).unwrap();
    assert!(!fleet.key(0).held);
    assert!(fleet.key(2).held);

    fleet.run(guard.release()).unwrap();
    assert!(!fleet.key(2).held);
}

#[test]
fn short_extension_keeps_the_counter_for_the_whole_time() {
    let fleet = Fleet::new(1);
    let guard = fleet.acquire();
    fleet.run(guard.describe("text")).unwrap();

    let request = fleet.server(0).extensions.pop().unwrap();
    let fence = request.fence.unwrap();
    assert!(fence.to >= guard.fencing_token().unwrap().get());
    assert!(request.ttl.get() + fence.retention >= TTL + DEFAULT_FENCING_RETENTION);
}

#[test]
fn one_tombstone_ends_the_lease() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    let request = RevokeRequest::new(name(), crate::testing::owner_of(&guard), guard.ttl(), fleet.time.now());
    fleet.run(fleet.store(0).revoke(request)).unwrap();

    assert!(matches!(fleet.run(guard.extend()), Err(ExtendError::Lost(LostReason::Revoked))));
}

#[test]
fn loss_ends_every_wait_at_once_and_fails_the_release() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    let began = fleet.time.now();

    let waits = futures::future::join3(
        guard.lost(),
        guard.at_risk(SECOND),
        guard.state_changed_from(LockState::Held),
    );
    fleet.interrupt(waits, || fleet.driver().lose_leases(LostReason::OtherFleet));

    assert!(fleet.time.now() < began + MOMENT);
    assert_eq!(guard.remaining(), Duration::ZERO);
    assert!(matches!(fleet.run(guard.release()), Err(ReleaseError::NotHeld { .. })));
}

#[test]
fn failed_renewals_are_reported_before_the_margin() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    fleet.fail(0..2, Call::Extend);

    let state = fleet.run(guard.state_changed_from(LockState::Held));
    assert_eq!(state, LockState::Suspect { until: guard.valid_until() });
    assert!(guard.remaining() > TTL / 2);

    fleet.run(guard.at_risk(SECOND));
    assert_eq!(guard.remaining(), SECOND);
}

#[test]
fn release_reports_keys_that_were_gone() {
    let fleet = Fleet::new(1);
    let guard = fleet.acquire();
    fleet.stores[0].evict(&name());

    assert!(matches!(fleet.run(guard.release()), Err(ReleaseError::NotHeld { .. })));
}

#[test]
fn earlier_holder_has_no_part_in_the_next_hold() {
    let fleet = Fleet::new(3);
    let first = fleet.acquire();
    let view = first.held();
    fleet.delay(0..3, Call::Extend, 2 * MOMENT);
    let mut extension = Box::pin(view.extend());
    let mut ended = Box::pin(futures::future::join(view.lost(), view.at_risk(SECOND)));
    assert!(extension.as_mut().now_or_never().is_none());
    assert!(ended.as_mut().now_or_never().is_none());

    let second = fleet.interrupt(fleet.locks.lock(NAME).acquire(), || drop(first)).unwrap();
    assert_eq!(fleet.count(0, Call::Acquire), 1);
    assert!(ended.now_or_never().is_some());
    assert!(matches!(fleet.run(extension), Err(ExtendError::Released)));

    assert_fails(&fleet.run(view.extend()), "the lock has been released");
    assert_eq!(fleet.count(0, Call::Extend), 1);
    assert!(second.is_valid());
}

#[test]
fn node_that_frees_its_locks_with_the_client_is_kept_until_they_expire() {
    let fleet = Fleet::new(3);
    fleet.server(0).abilities.outlives_holder = false;
    let client = fleet.run(fleet.builder(0..3).build()).unwrap();
    let driver = std::sync::Arc::downgrade(&client.client.driver);
    fleet.run(client.lock(NAME).acquire()).unwrap().let_expire();
    drop(client);

    fleet.time.advance(TTL - MOMENT);
    assert!(driver.upgrade().is_some());

    fleet.time.advance(SECOND);
    assert!(driver.upgrade().is_none());
}

#[test]
fn node_is_kept_for_the_validity_that_a_handoff_has_passed_on() {
    let fleet = Fleet::new(3);
    fleet.server(0).abilities.outlives_holder = false;
    let client = fleet.run(fleet.builder(0..3).build()).unwrap();
    let driver = std::sync::Arc::downgrade(&client.client.driver);
    let first = fleet.run(client.lock(NAME).ttl(MAX_TTL).acquire()).unwrap();
    let second = fleet.interrupt(client.lock(NAME).acquire(), || drop(first)).unwrap();
    let remaining = second.remaining();
    assert!(remaining > 2 * TTL);

    second.let_expire();
    drop(client);

    fleet.time.advance(remaining - MOMENT);
    assert!(driver.upgrade().is_some());

    fleet.time.advance(SECOND);
    assert!(driver.upgrade().is_none());
}

/// A lock on node 0, and in a second group on node 1.
fn in_two_groups(fleet: &Fleet, ttls: [Duration; 2]) -> Lock {
    let second = fleet.run(fleet.builder(1..2).init()).unwrap();
    fleet.locks.lock(NAME).ttl(ttls[0]).and_in(second.lock(NAME).ttl(ttls[1]))
}

#[test]
fn lock_in_two_groups_has_the_shorter_validity() {
    for ttls in [[TTL, MAX_TTL], [MAX_TTL, TTL]] {
        let fleet = Fleet::new(1);
        let guard = fleet.run(in_two_groups(&fleet, ttls).acquire()).unwrap();

        assert!(guard.remaining() < TTL);
        assert!(fleet.run(guard.extend()).unwrap() < fleet.time.now() + TTL);
    }
}

#[test]
fn both_groups_store_the_greater_token() {
    for highest in 0..2 {
        let fleet = Fleet::new(1);
        let lock = in_two_groups(&fleet, [TTL; 2]);
        fleet.raise_floor(highest, HIGH_TOKEN);
        let guard = fleet.run(lock.acquire()).unwrap();

        let token = guard.fencing_token().unwrap().get();
        assert!(token > HIGH_TOKEN);
        assert!(fleet.key(1 - highest).counter >= Some(token));
    }
}

#[test]
fn loss_in_one_group_outranks_an_unconfirmed_release_in_the_other() {
    let fleet = Fleet::new(1);
    let guard = fleet.run(in_two_groups(&fleet, [TTL; 2]).acquire()).unwrap();
    fleet.fail(0..1, Call::Release);
    fleet.stores[1].evict(&name());

    assert!(matches!(fleet.run(guard.release()), Err(ReleaseError::NotHeld { .. })));
}

#[test]
fn unconfirmed_release_in_one_group_is_reported() {
    let fleet = Fleet::new(1);
    let guard = fleet.run(in_two_groups(&fleet, [TTL; 2]).acquire()).unwrap();
    fleet.fail(0..1, Call::Release);

    assert!(matches!(fleet.run(guard.release()), Err(ReleaseError::Unconfirmed { .. })));
}

#[test]
fn two_suspect_holds_end_with_the_earlier_one() {
    let early = LockState::Suspect { until: Instant::from_nanos(1) };
    let late = LockState::Suspect { until: Instant::from_nanos(2) };

    assert_eq!(early.and(late), early);
    assert_eq!(late.and(early), early);
}

#[test]
fn no_lease_opens_once_a_shutdown_has_begun() {
    let fleet = Fleet::new(1);
    let guard = fleet.acquire();

    let mut shutdown = Box::pin(fleet.locks.shutdown(TTL));
    fleet.assert_pending(&mut shutdown, MOMENT);

    assert!(fleet.locks.client.open_leases.register(&guard.holds[0].lease, None).is_none());
}
