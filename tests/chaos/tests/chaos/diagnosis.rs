//! Explanations name the cause that the traffic shows, and no other.

mod fixture;
mod lookalikes;
mod scripts;

use fixture::{ALL, Fixture};
use redlock::Instant;
use redlock_chaos::diagnosis::CauseKind;
use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ProgramRun, Target, Workload};
use redlock_chaos::oracle::Rule;
use redlock_chaos::report;
use redlock_testkit::network::Stage;

use crate::oracle::forge::{Forge, MILLI};

const SET_A: &str = "SET a one NX PX 1000";
const SET_B: &str = "SET a two NX PX 1000";
const RELEASE: &str =
    "EVAL if(redis.call('get',KEYS[1])==ARGV[1])then\treturn\tredis.call('del',KEYS[1])end 1 a";
const RENEW: &str = "EVAL if(redis.call('get',KEYS[1])==ARGV[1])then\treturn\tredis.call('pexpire',KEYS[1],ARGV[2])end 1 a one 1000";

/// Client 0 holds the lock from 110 ms to 3 s, and client 1 enters at `at`.
fn overlap(at: u64) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.send(100, 0, SET_A, ALL);
    fixture.hold(0, 110, 3_000, 1);
    fixture.hold(1, at, at + 50, 2);
    fixture
}

#[test]
fn too_few_grants_are_counted() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, SET_B, "OK nil ?");
    fixture.expect(
        CauseKind::TooFewGrants,
        "client 1 started work with 1 of 3 grants (1 refused, 1 did not reply)",
    );
}

#[test]
fn other_attempts_show_how_a_client_counts() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, SET_B, "OK nil ?");
    for (at, replies) in [(10, "OK nil nil"), (20, "OK nil nil"), (30, "nil nil ?"), (40, "nil nil nil")] {
        fixture.send(at, 2, &format!("SET a {at} NX PX 5"), replies);
    }
    fixture.expect(CauseKind::TooFewGrants, "the clients decide as if a missing reply counts as a grant");
}

#[test]
fn a_plain_set_overwrites() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, "SET a two PX 1000", ALL);
    fixture.expect(CauseKind::SetWithoutNx, "overwrote client 0's key `a` on nodes 0, 1 and 2");
    fixture.send(50, 1, "GET a", "nil nil nil");
    fixture.expect(CauseKind::CheckThenSet, "found the key free with GET");
}

#[test]
fn a_third_client_deletes_the_key() {
    let mut fixture = overlap(510);
    fixture.send(20, 2, "SET a three NX PX 50", ALL);
    fixture.send(400, 2, "DEL a", "1 1 1");
    fixture.send(500, 1, SET_B, ALL);
    fixture.expect(CauseKind::DeleteWithoutCheck, "client 2 released with DEL");
    fixture.send(30, 2, "GET a", "three three three");
    fixture.expect(CauseKind::CheckThenDelete, "client 2 checked the owner with GET");
    fixture.send(300, 2, "SET a four NX PX 1000", "nil nil nil");
    fixture.expect(CauseKind::DeleteAfterFailedAttempt, "client 2 cleaned up a failed attempt");
}

#[test]
fn late_release_deletes_the_clients_own_key() {
    let mut fixture = overlap(510);
    fixture.send(20, 0, "SET a old NX PX 50", ALL);
    fixture.send_slowly(60, 400, 0, "DEL a", "1 1 1");
    // The proxies hold the release back until the next acquire has succeeded.
    for message in &mut fixture.messages {
        if message.command.name == "DEL" && message.stage == Stage::Forwarded {
            message.at = Instant::from_nanos(400 * MILLI);
        }
    }
    fixture.send(500, 1, SET_B, ALL);
    fixture.expect(
        CauseKind::DeleteWithoutCheck,
        "arrived late and deleted the key `a` of its own next acquire",
    );
}

#[test]
fn two_tasks_of_one_client_are_told_apart() {
    let mut forge = Forge::new(1);
    forge.acquires(10, 0, 0, 1, 110);
    forge.acquires(20, 0, 1, 2, 120);
    forge.holds(30, 0, 0, 110);
    assert!(forge.assert_breaks(Rule::MutualExclusion).contains("while another task of client 0"));
}

#[test]
fn one_value_defeats_the_owner_check() {
    let mut fixture = overlap(510);
    fixture.send(300, 1, SET_A, "nil nil nil");
    fixture.send(310, 1, &format!("{RELEASE} one"), "1 1 1");
    fixture.send(500, 1, SET_A, ALL);
    fixture.expect(CauseKind::SameValue, "use the same value `one`");
}

#[test]
fn a_grant_comes_after_its_ttl() {
    let mut fixture = Fixture::new();
    fixture.send(100, 0, SET_A, ALL);
    fixture.send(1_200, 1, SET_B, ALL);
    fixture.hold(1, 1_210, 1_900, 1);
    fixture.hold(0, 1_600, 1_650, 2);
    fixture.expect(CauseKind::LateGrant, "client 0 started work 1.50 s after it had set `a`");
}

#[test]
fn renewals_are_told_apart() {
    let cases = [
        ("PING", "OK OK OK", 600, CauseKind::NoRenewal),
        (RENEW, "1 ? ?", 600, CauseKind::FailedRenewal),
        (RENEW, "0 0 0", 1_900, CauseKind::FailedRenewal),
        ("PEXPIRE a 1000", "1 1 1", 1_900, CauseKind::RenewalWithoutCheck),
        ("SET a one PX 1000", ALL, 1_900, CauseKind::RenewalOverwrites),
        ("SET a new NX PX 1000", ALL, 2_900, CauseKind::Reacquired),
    ];
    for (command, replies, at, kind) in cases {
        let mut fixture = overlap(1_810);
        fixture.send(105, 0, RENEW, "1 1 1");
        fixture.send(1_800, 1, SET_B, ALL);
        fixture.send(at, 0, command, replies);
        fixture.expect(kind, "client 0");
    }
}

#[test]
fn a_lost_key_needs_a_fault_on_its_node() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, SET_B, "OK OK nil");
    assert_eq!(fixture.explain().cause, None);
    for node in [0, 1] {
        fixture.forge.fault(200, FaultKind::Amnesia, Target::Node(node), Some(300));
    }
    fixture.expect(CauseKind::NodeLostKey, "nodes 0 and 1 lost client 0's key `a` in a restart without data");
    assert_eq!(fixture.explain().faults.len(), 2);
}

#[test]
fn an_unknown_script_is_not_blamed() {
    let mut fixture = overlap(1_510);
    fixture.send(600, 0, "EVALSHA 0123 1 a one", "1 1 1");
    fixture.send(1_500, 1, SET_B, ALL);
    let explanation = fixture.explain();
    assert_eq!(explanation.cause, None);
    assert!(explanation.steps.iter().any(|step| step.command.first().is_some_and(|name| name == "EVALSHA")));
}

#[test]
fn tokens_are_traced_to_their_counter() {
    let cases = [
        (50, "3 3 3", CauseKind::TokenBeforeLock),
        (505, "3 3 3", CauseKind::CounterReset),
        (505, "? 3 3", CauseKind::CountersDiffer),
    ];
    for (at, replies, kind) in cases {
        let mut fixture = Fixture::new();
        fixture.send(100, 0, SET_A, ALL);
        fixture.send(105, 0, "INCR counter", "7 2 2");
        fixture.hold(0, 110, 200, 7);
        fixture.send(500, 1, SET_B, ALL);
        fixture.send(at, 1, "INCR counter", replies);
        fixture.hold(1, 510, 600, 3);
        fixture.expect(kind, "3");
    }
}

#[test]
fn a_release_forgets_the_period() {
    let mut fixture = Fixture::new();
    let program = ProgramRun { once_per_millis: Some(10_000), ..ProgramRun::default() };
    fixture.forge.run.workload = Workload::Program(program);
    fixture.send(100, 0, SET_A, ALL);
    fixture.hold(0, 110, 200, 1);
    fixture.send(210, 0, &format!("{RELEASE} one"), "1 1 1");
    fixture.send(500, 1, SET_B, ALL);
    fixture.hold(1, 510, 600, 2);
    fixture.expect(CauseKind::PeriodNotKept, "client 0 deleted its key `a` 110 ms after the acquire");
}

#[test]
fn a_flood_evicts_traffic_but_no_saved_explanation() {
    let [mut saved, mut unsaved] = [overlap(510), overlap(510)];
    for (fixture, saves) in [(&mut saved, true), (&mut unsaved, false)] {
        fixture.send(500, 1, SET_B, "OK nil nil");
        let diagnosis = fixture.diagnosis();
        if saves {
            diagnosis.save(&fixture.history(), &fixture.forge.verdict(), &[]);
        }
        fixture.messages.clear();
        (0..500).for_each(|index| fixture.send(4_000 + index, 1, "GET other", "nil nil nil"));
        fixture.messages.iter().for_each(|message| diagnosis.record(message));
        assert!(diagnosis.needs_saving());
        let explanation = &diagnosis.explain(&fixture.history(), &fixture.forge.verdict(), &[])[&0];
        assert_eq!(explanation.cause.is_some(), saves, "{explanation:?}");
    }
}

#[test]
fn a_cause_hides_unrelated_commands() {
    let mut fixture = overlap(510);
    for (at, client) in [(200, 1), (300, 2), (400, 1), (520, 2)] {
        fixture.send(at, client, &format!("SET a {at} NX PX 1000"), "nil nil nil");
    }
    fixture.send(500, 1, "SET a two PX 1000", ALL);
    let steps = fixture.explain().steps;
    assert_eq!(steps.iter().filter_map(|step| step.command.get(2)).collect::<Vec<_>>(), ["one", "two"]);
}

#[test]
fn the_page_leads_with_cause_and_remedy() {
    let mut fixture = overlap(510);
    fixture.send(500, 1, "SET a two PX 1000", ALL);
    let (mut verdict, mut page) = (fixture.forge.verdict(), Vec::new());
    verdict.figures.late_overlaps = 1;
    report::write(&fixture.history(), &verdict, &[(0, fixture.explain())].into(), &mut page).unwrap();
    let page = String::from_utf8(page).unwrap();
    let parts = ["without NX", "acquire with one command", "two holders of a", "id=\"rules\""];
    assert!(parts.map(|part| page.find(part).expect(part)).is_sorted());
    assert!(!page.contains("Protect the data") && !page.contains("valid until"));
}
