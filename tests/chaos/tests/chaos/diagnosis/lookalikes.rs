//! Bugs whose traffic resembles that of another bug.

use redlock_chaos::diagnosis::CauseKind;
use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::Target;

use super::fixture::{ALL, Fixture};
use super::{RELEASE, RENEW, SET_A, SET_B, overlap};

#[test]
fn an_expiry_after_the_violation_is_no_cause() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, SET_B, "OK OK nil");
    // Node 0 is paused, and runs this command after client 1's key has expired.
    fixture.send_slowly(505, 2_000, 2, "SET a three NX PX 1000", "OK");
    assert_eq!(fixture.explain().cause, None);
}

#[test]
fn a_release_script_ignores_its_owner_check() {
    let mut fixture = overlap(510);
    fixture.send(400, 2, &format!("{RELEASE} three"), "1 1 1");
    fixture.send(500, 1, SET_B, ALL);
    fixture.expect(CauseKind::IneffectiveOwnerCheck, "client 2's release script deleted client 0's key `a`");
    // The key has survived the script.
    fixture.send(450, 1, "SET a four NX PX 1000", "nil nil nil");
    assert_eq!(fixture.explain().cause, None);
}

#[test]
fn a_third_client_is_shown_without_a_cause() {
    let mut fixture = overlap(510);
    fixture.send(50, 2, "GET a", "nil nil nil");
    fixture.send(200, 2, "EVALSHA 0123 1 a three", "1 1 1");
    (300..310).for_each(|at| fixture.send(at, 2, "GET a", "one one one"));
    fixture.send(500, 1, SET_B, ALL);
    let explanation = fixture.explain();
    let commands =
        explanation.steps.iter().filter(|step| step.client == 2).filter_map(|step| step.command.first());
    assert_eq!(commands.collect::<Vec<_>>(), ["EVALSHA", "GET", "GET", "GET"]);
    assert_eq!(explanation.cause, None);
}

#[test]
fn a_confirmed_renewal_extends_nothing() {
    let renewed = |found_free| {
        let mut fixture = overlap(found_free + 10);
        fixture.send(400, 0, RENEW, "1 1 1");
        fixture.send(700, 0, RENEW, "1 1 1");
        fixture.send(found_free, 1, SET_B, ALL);
        fixture
    };
    let text = "at 1.100 s with its original TTL of 1.00 s, although nodes 0, 1 and 2 had run 2 renewals";
    renewed(1_300).expect(CauseKind::IneffectiveRenewal, text);
    assert_eq!(renewed(900).explain().cause, None);
    let mut outlived = renewed(1_300);
    outlived.send(1_200, 2, "SET a three NX PX 1000", "nil nil nil");
    assert_eq!(outlived.explain().cause, None);
    let mut wiped = renewed(1_300);
    (0..3).for_each(|node| wiped.forge.fault(800, FaultKind::Amnesia, Target::Node(node), Some(900)));
    wiped.expect(CauseKind::NodeLostKey, "a restart without data");
}

#[test]
fn only_a_reported_validity_shows_trust_in_a_renewal() {
    for (valid_until, kind, text) in [
        (
            1_500,
            CauseKind::FailedRenewal,
            "worked on for 900 ms after its renewal at 0.600 s had succeeded on only 1 of 3",
        ),
        (1_590, CauseKind::MinorityRenewal, "extended its validity to 1.590 s after its renewal at 0.600 s"),
    ] {
        let mut fixture = Fixture::new();
        fixture.send(100, 0, SET_A, ALL);
        fixture.valid_hold(0, 110, 1_500, 1, valid_until);
        fixture.send(600, 0, RENEW, "1 ? ?");
        fixture.send(1_200, 1, SET_B, "nil OK OK");
        fixture.hold(1, 1_210, 1_260, 2);
        fixture.expect(kind, text);
    }
}

#[test]
fn a_long_validity_is_told_from_a_late_one() {
    for (first_claim, second_claim, kind, text) in [
        (
            1_300,
            2_320,
            CauseKind::ValidityTooLong,
            "1.20 s from its write at 0.100 s, which gave `a` a TTL of 1.00 s",
        ),
        (2_150, 2_120, CauseKind::LateGrant, "when the TTL of 1.00 s had already ended"),
    ] {
        let mut fixture = Fixture::new();
        fixture.send(100, 0, SET_A, ALL);
        fixture.send(1_120, 1, SET_B, ALL);
        fixture.valid_hold(1, 1_130, 1_250, 1, second_claim);
        fixture.valid_hold(0, 1_160, 1_200, 2, first_claim);
        fixture.expect(kind, text);
    }
}

#[test]
fn stale_replies_need_a_timeout() {
    for (replied, kind, text) in [
        (10, CauseKind::EarlyRelease, "before it started work"),
        (40, CauseKind::StaleReply, "nodes 0, 1 and 2 after its command of 0.010 s had timed out"),
    ] {
        let mut fixture = overlap(510);
        fixture.send_slowly(10, replied, 1, "SET a old NX PX 5", "nil nil nil");
        fixture.send_slowly(30, 40, 1, &format!("{RELEASE} old"), "0 0 0");
        fixture.send(60, 1, SET_B, ALL);
        fixture.send(62, 1, &format!("{RELEASE} two"), "1 1 1");
        fixture.expect(kind, text);
    }
}

#[test]
fn a_timeout_alone_shows_no_stale_reply() {
    let mut fixture = overlap(510);
    fixture.send_slowly(10, 40, 1, "SET a old NX PX 5", "nil nil nil");
    fixture.send_slowly(30, 40, 1, &format!("{RELEASE} old"), "0 0 0");
    fixture.send(500, 1, SET_B, "OK nil nil");
    fixture.expect(CauseKind::TooFewGrants, "1 of 3 grants");
}

#[test]
fn lost_attempt_is_no_missing_acquire() {
    let mut fixture = overlap(510);
    fixture.send(20, 1, "GET a", "nil nil nil");
    fixture.expect(CauseKind::NoAcquire, "without an attempt");

    for node in 0..3 {
        fixture.forge.fault(400, FaultKind::Partition, Target::Node(node), Some(600));
    }
    assert_eq!(fixture.explain().cause, None);
}
