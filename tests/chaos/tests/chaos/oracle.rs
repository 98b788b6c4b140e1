//! Each rule finds its violations in forged histories, and accepts similar valid ones.

pub(crate) mod forge;
mod liveness;
mod properties;
mod readers;

use std::fs::{File, OpenOptions};
use std::io::{BufReader, Write as _};
use std::sync::Arc;
use std::time::Duration;

use forge::{Forge, MILLI};
use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ClientEvent, ELECTION, Event, HistoryFile, Journal, RunEvent, Target, Write};
use redlock_chaos::oracle::Rule;

#[test]
fn two_holders_at_a_time_are_found() {
    let mut forge = Forge::new(2);
    forge.acquires(10, 0, 0, 1, 110);
    forge.acquires(40, 1, 0, 2, 140);
    forge.holds(45, 1, 0, 145);
    forge.holds(50, 0, 0, 110);
    assert_eq!(
        forge.assert_breaks(Rule::MutualExclusion),
        "two holders of a: client 1 (token 2) acquired it while client 0 (token 1) held it (overlap: 5.0 ms)"
    );
    assert!(forge.verdict().violations[0].provisional_detail().ends_with("(overlap: at least 5.0 ms)"));
}

#[test]
fn tokens_that_do_not_rise_are_found() {
    let with = |tokens: &[u64]| {
        let mut forge = Forge::new(1);
        for (index, token) in (0..).zip(tokens) {
            forge.acquires(10 * index, 0, index, *token, 10 * index + 100);
            forge.releases(10 * index + 5, 0, index);
        }
        forge.acquires_name("b", 90, 0, 90, 1, 190);
        forge
    };
    with(&[1, 2, 70]).assert_good();
    with(&[1, 2, 2]).assert_breaks(Rule::TokenOrder);
    assert_eq!(with(&[9, 2, 3]).verdict().violations.len(), 2);
}

#[test]
fn lost_fenced_update_is_found() {
    let with = |at, elements: &[&str]| {
        let mut forge = Forge::new(1);
        forge.acquires(20, 0, 0, 2, 120);
        for (element, fenced) in [("one", Write::Done), ("two", Write::Refused)] {
            let (element, unfenced) = (element.to_owned(), Write::Done);
            forge.client(25, 0, ClientEvent::Added { hold: 0, element, fenced, unfenced });
        }
        let fenced = elements.iter().map(|&element| element.to_owned()).collect();
        forge.run(at, RunEvent::Sets { fenced, unfenced: Vec::new() });
        forge
    };
    with(100, &[]).assert_breaks(Rule::FencedUpdates);
    // The final sets were read before the update.
    with(24, &[]).assert_good();
    with(100, &["one"]).assert_good();
    let figures = with(100, &["one"]).verdict().figures;
    assert_eq!((figures.fenced.refused, figures.fenced.lost, figures.unfenced.lost), (1, 0, 2));
}

#[test]
fn late_loss_notification_fails_unless_starved() {
    let lost_at = |at, starved: Option<(u64, u64)>| {
        let mut forge = Forge::new(1);
        forge.acquires(10, 0, 0, 1, 1_000);
        forge.loses(at, 0, 0, "Expired", 1_000);
        starved.into_iter().for_each(|(from, to)| forge.is_starved(from, to, 0));
        forge
    };
    lost_at(1_100, None).assert_good();
    lost_at(1_101, None).assert_breaks(Rule::LostInTime);
    lost_at(1_300, Some((900, 1_301))).assert_good();
    lost_at(1_300, Some((900, 1_100))).assert_breaks(Rule::LostInTime);
    let mut stopped = lost_at(1_300, None);
    stopped.fault(500, FaultKind::ClientPause, Target::Client(0), Some(1_290));
    stopped.assert_good();
}

#[test]
fn work_beyond_its_term_or_beside_the_next_leader_is_found() {
    let worked = |at, next: Option<u64>| {
        let mut forge = Forge::new(2);
        forge.acquires_name(ELECTION, 10, 0, 0, 1, 1_000);
        forge.client(at, 0, ClientEvent::Works { hold: 0 });
        next.into_iter().for_each(|next| forge.acquires_name(ELECTION, next, 1, 0, 2, next + 1_000));
        forge
    };
    worked(1_100, Some(1_001)).assert_good();
    assert!(worked(1_101, None).assert_breaks(Rule::WorkInTerm).contains("beyond the end of its term"));
    assert!(worked(860, Some(750)).assert_breaks(Rule::WorkInTerm).contains("beside the next leader"));
    let mut starved = worked(1_501, None);
    starved.is_starved(900, 1_500, 0);
    starved.assert_good();
    assert_eq!(starved.verdict().figures.terms.unwrap().count, 1);
}

#[test]
fn leftover_key_is_found() {
    let mut forge = Forge::new(1);
    forge.run(10, RunEvent::LeftKey { node: 1, key: "redlock:a".to_owned() });
    assert!(forge.assert_breaks(Rule::NothingLeft).starts_with("redlock:a is still on node two"));
}

#[test]
fn malformed_history_is_found() {
    type Change = fn(&mut Forge);
    let changes: [(&str, Change); 10] = [
        ("with a lock that it does not have", |forge| forge.holds(20, 1, 0, 120)),
        ("with a lock that it does not have", |forge| {
            forge.releases(30, 0, 0);
            forge.releases(40, 0, 0);
        }),
        ("an acquire that it had not begun", |forge| {
            forge.client(20, 1, ClientEvent::GaveUp { hold: 0, why: String::new() })
        }),
        ("holds a lost lock", |forge| {
            forge.loses(30, 0, 0, "Missing", 110);
            forge.holds(31, 0, 0, 110);
        }),
        ("holds an expired lock", |forge| forge.holds(111, 0, 0, 110)),
        ("reused the id of a hold", |forge| forge.wants("a", 30, 0, 0)),
        ("after it has ended", |forge| {
            forge.client(30, 1, ClientEvent::Ended);
            forge.wants("a", 31, 1, 0);
        }),
        ("exited with an open hold", |forge| forge.client(30, 0, ClientEvent::Ended)),
        ("is not one of 2", |forge| forge.starts(30, 2)),
        ("had not begun", |forge| forge.run(30, RunEvent::Healed { id: 3 })),
    ];

    for (what, change) in changes {
        let mut forge = Forge::new(2);
        forge.acquires(10, 0, 0, 1, 110);
        forge.holds(20, 0, 0, 110);
        forge.assert_good();

        change(&mut forge);
        let detail = forge.assert_breaks(Rule::WellFormed);
        assert!(detail.contains(what), "{detail}");
    }
}

#[test]
fn statistics_count_the_events() {
    let mut forge = Forge::new(1);
    for (hold, wait) in (0..10).zip([1, 2, 3, 4, 5, 6, 7, 8, 9, 40]) {
        let at = 100 * (hold + 1);
        forge.wants("a", at - wait, 0, hold);
        let valid_until = (at + 100) * MILLI;
        forge.client(at, 0, ClientEvent::Acquired { hold, token: Some(hold), valid_until });
        forge.holds(at + 20, 0, hold, at + 100);
        forge.releases(at + 31, 0, hold);
    }
    forge.fault(950, FaultKind::Flush, Target::Node(0), None);
    let figures = forge.verdict().figures;
    let millis = Duration::from_millis;
    assert_eq!((figures.acquired, figures.faults), (10, vec![("flush".to_owned(), 1)]));
    assert_eq!([figures.waits.p50, figures.waits.p90, figures.waits.max], [5, 9, 40].map(millis));
    assert_eq!((figures.holds.p50, figures.recovery), (millis(20), Some(millis(50))));
}

#[test]
fn history_file_keeps_all_complete_lines() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("client.jsonl");
    let journal = Journal::new(3, Arc::new(HistoryFile::create(&path).unwrap()));
    journal.note(ClientEvent::Started { pid: 7 }).unwrap();
    write!(OpenOptions::new().append(true).open(&path).unwrap(), "{{\"Client\":").unwrap();
    let events = Event::read_lines(BufReader::new(File::open(&path).unwrap())).unwrap();
    assert!(matches!(events[..], [Event::Client { client: 3, what: ClientEvent::Started { pid: 7 }, .. }]));
    assert!(HistoryFile::create(&path).is_err(), "another history is not written over");
}
