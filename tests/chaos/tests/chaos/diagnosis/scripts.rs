//! The state of a key decides what the reply of a script means.

use redlock_chaos::diagnosis::CauseKind;
use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::Target;

use super::fixture::{ALL, Fixture};
use super::{RELEASE, RENEW, SET_B, overlap};
use crate::oracle::forge::MILLI;

/// The replies for success and for a refusal.
const CONVENTIONS: [(&str, &str); 4] =
    [("1 1 1", "0 0 0"), ("0 0 0", "1 1 1"), ("nil nil nil", "7 7 7"), (ALL, "-1 -1 -1")];

/// Client 0 renews in time, and again after client 1 has taken its expired lock.
fn renewed_twice(command: &str, first: &str, second: &str) -> Fixture {
    let mut fixture = overlap(1_810);
    fixture.send(200, 0, command, first);
    fixture.send(1_800, 1, SET_B, ALL);
    fixture.send(1_900, 0, command, second);
    fixture
}

#[test]
fn a_working_owner_check_is_not_blamed() {
    for (success, refusal) in CONVENTIONS.into_iter().chain([("1 1 1", "2 2 2")]) {
        renewed_twice(RENEW, success, refusal).expect(CauseKind::FailedRenewal, "had failed (3 refused)");
    }
}

#[test]
fn a_constant_reply_gives_no_cause() {
    for (reply, _) in CONVENTIONS {
        assert_eq!(renewed_twice(RENEW, reply, reply).explain().cause, None);
    }
}

#[test]
fn a_refused_release_is_not_blamed() {
    for (success, refusal) in CONVENTIONS {
        let mut fixture = overlap(510);
        fixture.send(400, 2, &format!("{RELEASE} three"), refusal);
        fixture.send(500, 1, SET_B, ALL);
        fixture.send(570, 1, &format!("{RELEASE} two"), success);
        assert_eq!(fixture.explain().cause, None);
    }
}

#[test]
fn a_learned_grant_shows_a_lost_key() {
    let acquire = |value| format!("EVAL redis.call('set',KEYS[1],ARGV[1],'NX','PX',1000) 1 a {value}");
    for (success, refusal) in CONVENTIONS {
        let mut fixture = overlap(510);
        fixture.messages.clear();
        fixture.send(100, 0, &acquire("one"), success);
        (0..3).for_each(|node| fixture.forge.fault(200, FaultKind::Amnesia, Target::Node(node), Some(300)));
        fixture.send(500, 1, &acquire("two"), success);
        assert_eq!(fixture.explain().cause, None, "the script may always give that reply");
        fixture.send(150, 2, &acquire("three"), refusal);
        fixture.expect(CauseKind::NodeLostKey, "a restart without data");
    }
}

#[test]
fn only_an_unchecked_write_renews_a_foreign_key() {
    let hidden_check = RENEW.replace("==ARGV[1]", ":find(ARGV[1])");
    for (command, reply, is_foreign) in [
        ("PEXPIRE a 1000", "1 1 1", true),
        ("SET a one XX PX 1000", ALL, true),
        ("EVAL redis.call('pexpire',KEYS[1],1000) 1 a", "nil nil nil", true),
        (RENEW, "1 1 1", false),
        (&hidden_check, "1 1 1", false),
        ("SET a:progress 1 PX 1000", ALL, false),
    ] {
        let mut fixture = renewed_twice(command, reply, reply);
        fixture.send(1_820, 1, "SET a:progress 2 PX 1000", ALL);
        let found = fixture.diagnosis().foreign_renewals(&fixture.history());
        assert_eq!(found, Vec::from_iter(is_foreign.then_some((1, 1_900 * MILLI))), "{command}");
    }
}

#[test]
fn overwriting_shared_data_is_no_renewal() {
    let mut fixture = Fixture::new();
    for (at, client) in [(100, 0), (200, 1), (300, 0)] {
        fixture.hold(client, at, at + 50, at);
        fixture.send(at + 10, client, &format!("SET a:count {at}"), ALL);
    }
    assert_eq!(fixture.diagnosis().foreign_renewals(&fixture.history()), []);
}
