use super::*;
use crate::protocol::safety::tests::at;

const SERVER: Option<Incarnation> = Some(Incarnation::new(1));
const RESTARTED: Option<Incarnation> = Some(Incarnation::new(2));
const KEY: KeyEffect = KeyEffect::Key(SERVER);

/// The first of these requests have ended. No key outlasts 100 ms.
fn account(requests: usize, replies: &[KeyEffect]) -> NodeAccount {
    let mut account = NodeAccount::default();
    for _ in 0..requests {
        account.record_request(at(10), Duration::from_millis(90));
    }
    for &effect in replies {
        account.record_reply(effect);
    }
    account
}

#[test]
fn release_names_the_latest_deadline_of_unanswered_requests() {
    let replies = [5, 9, 7].map(|millis| KeyEffect::Unknown { until: at(millis) });
    assert_eq!(account(3, &replies).release(), Some(at(9)));
}

#[test]
fn awaited_request_needs_a_release_until_its_key_has_expired() {
    let mut account = account(1, &[]);
    account.record_prolongation(at(10), Duration::from_millis(5));

    assert!(account.is_due(at(99)));
    assert!(!account.is_due(at(100)));
}

#[test]
fn key_that_follows_a_release_is_released_at_once() {
    let mut during = account(2, &[KEY]);
    during.release();
    let mut after = during.clone();

    during.record_reply(KEY);
    during.record_release_reply(true, true);
    assert!(during.needs_release());

    after.record_release_reply(true, true);
    after.record_reply(KEY);
    assert!(after.needs_release());
}

#[test]
fn answered_request_needs_no_second_release() {
    let mut account = account(1, &[KEY]);
    account.release();
    account.record_release_reply(false, false);

    account.end_pause();
    assert!(!account.needs_release());
}

#[test]
fn grant_lapses_after_its_longest_validity_and_within_that_of_the_lock() {
    for (millis, has_lapsed) in [(49, false), (50, true), (79, true), (80, false)] {
        let mut account = account(1, &[KEY]);
        account.record_grant(at(50));
        account.record_grant(at(20));

        account.lapse(at(80), at(millis));
        assert_eq!(account.may_restore(SERVER), has_lapsed, "{millis}");
    }
}

#[test]
fn new_grant_ends_a_lapse() {
    let mut account = account(1, &[KEY]);
    account.lapse(at(80), at(50));
    account.record_grant(at(90));
    assert!(!account.may_restore(SERVER));
}

#[test]
fn lapsed_node_with_an_awaited_request_is_restored_only_after_a_loss_of_data() {
    let mut account = account(2, &[KEY]);
    account.lapse(at(80), at(50));

    assert!(!account.may_restore(SERVER));
    assert!(account.may_restore(RESTARTED));
}
