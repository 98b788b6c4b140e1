use futures::FutureExt;

use super::fixture::*;
use crate::engine::fleet::roster;
use crate::id::{Members, Roster};
use crate::protocol::safety::membership::RosterCopy;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::{LockState, LostReason};

#[test]
fn roster_precedes_the_marker() {
    let fleet = Fleet::new(3);
    fleet.stores[0].flush();
    fleet.stores[1].flush();
    fleet.fail(0..1, Call::SwapRoster);
    fleet.inspect();

    assert_eq!(fleet.stores[0].memory_status(), MemoryStatus::Unmarked(None));
    assert_eq!(fleet.marker(1).floor, None);
    assert!(fleet.roster(1).is_some());
}

#[test]
fn marker_that_changes_during_the_write_of_the_roster_is_kept() {
    let fleet = Fleet::new(3);
    fleet.stores[0].flush();
    fleet.delay(0..1, Call::SwapRoster, MOMENT);

    let incarnation = Incarnation::new(7);
    fleet.interrupt(fleet.monitor().inspect(), || {
        fleet.mark(0, fleet.marker(1).node_set, Mark::Quarantine { incarnation, lasts: MAX_TTL });
    });

    assert_eq!(fleet.marker(0).incarnation, incarnation);
}

#[test]
fn lost_roster_is_restored_by_running_and_by_new_clients() {
    let fleet = Fleet::new(3);
    fleet.set_roster(0, "");
    fleet.time.advance(TTL);
    fleet.inspect();
    assert!(fleet.roster(0).is_some());

    fleet.set_roster(0, "");
    fleet.run(fleet.builder(0..3).build()).unwrap();
    assert!(fleet.roster(0).is_some());
}

fn add_set(fleet: &Fleet, address: &str) -> bool {
    let mut added = Roster::empty(fleet.marker(0).node_set.fleet);
    added.add(1, &Members::of([address]));

    let update = roster::update(fleet.driver(), 0, RosterCopy::Unread, SECOND, |stored| {
        Ok::<_, ()>(added.added_to(stored))
    });
    fleet.run(update).is_ok()
}

#[test]
fn update_of_a_roster_builds_on_the_stored_one() {
    let fleet = Fleet::new(3);
    assert!(add_set(&fleet, "added"));

    let stored = fleet.roster(0).unwrap();
    assert!(stored.set(0).is_some() && stored.set(1).is_some());
    assert_eq!(fleet.monitor().restart_guard.state().verdicts.roster(0).roster(), Some(&stored));
}

#[test]
fn roster_that_no_client_could_read_is_not_written() {
    let fleet = Fleet::new(3);
    assert!(!add_set(&fleet, &"a".repeat(Roster::MAX_BYTES)));
    assert!(fleet.roster(0).is_some());
}

#[test]
fn probe_that_shows_a_changed_roster_changes_the_verdict() {
    let fleet = Fleet::new(3);
    let mut outside = fleet.roster(0).unwrap();
    outside.outside = Some(0);
    fleet.set_roster(0, &outside.to_string());
    fleet.run(fleet.driver().probe(0)).unwrap();

    assert!(matches!(fleet.vote(0), Err(Rejection::Foreign(_))));
}

#[test]
fn admission_follows_the_quarantine_with_the_greatest_counter() {
    let fleet = Fleet::new(3);
    fleet.stores[0].flush();
    fleet.inspect();
    fleet.time.advance(MAX_TTL);
    fleet.inspect();
    assert_eq!(fleet.count(0, Call::Mark), 1);

    fleet.raise_floor(1, HIGH_TOKEN);
    fleet.time.advance(SECOND);
    fleet.inspect();
    assert!(fleet.marker(0).floor >= Some(HIGH_TOKEN));
}

#[test]
fn short_quarantines_that_cannot_be_replaced_end_leases() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    fleet.fail(0..2, Call::Mark);
    let short = NodeSetConfig { max_ttl: SECOND, ..fleet.marker(0).node_set };
    for node in 0..2 {
        fleet.mark(
            node,
            short,
            Mark::Quarantine { incarnation: Incarnation::new(node as u64), lasts: SECOND },
        );
    }

    assert!(fleet.run(fleet.monitor().inspect()), "the next inspection is urgent");
    fleet.inspect();
    assert_eq!(guard.state(), LockState::Lost(LostReason::MaxTtlLowered));
}

#[test]
fn init_starts_above_the_counters_of_every_node() {
    for highest in 0..2 {
        let fleet = Fleet::new(3);
        fleet.raise_floor(highest, HIGH_TOKEN);
        fleet.stores[2].flush();
        assert!(fleet.monitor().needs_init());

        fleet.run(fleet.monitor().init()).unwrap();
        assert!(fleet.marker(2).floor >= Some(HIGH_TOKEN));
    }
}

#[test]
fn init_writes_nothing_without_the_counters_of_a_node() {
    let fleet = Fleet::new(3);
    fleet.stores[2].flush();

    fleet.server(0).hides_counter_bound = true;
    assert_fails(&fleet.run(fleet.monitor().init()), "node0: another client keeps changing its marker");

    fleet.fail(0..1, Call::Probe);
    assert_fails(&fleet.run(fleet.monitor().init()), "node0: failed by the test");
    assert_eq!(fleet.count(2, Call::Mark), 0);
}

#[test]
fn init_founds_a_fleet_on_the_same_server_for_every_list() {
    let fleet = Fleet::new(1);
    fleet.server(1).instance = Some("b".to_owned());
    fleet.server(2).instance = Some("a".to_owned());
    fleet.fail(2..3, Call::Mark);

    assert_fails(&fleet.run(fleet.builder(1..3).init()), "node2: failed by the test");
    assert_eq!(fleet.count(1, Call::Mark), 0);
}

#[test]
fn init_with_other_settings_founds_another_fleet() {
    let fleet = Fleet::new(3);
    let earlier = fleet.marker(0).node_set.fleet;
    fleet.run(fleet.builder(0..3).max_ttl(TTL).init()).unwrap();

    assert_ne!(fleet.marker(0).node_set.fleet, earlier);
}

#[test]
fn init_removes_a_replaced_address_from_the_roster() {
    let fleet = Fleet::new(3);
    fleet.run(fleet.builder(1..4).init()).unwrap();

    assert!(fleet.roster(1).unwrap().excludes("node0"));
}

#[test]
fn init_fails_if_an_outdated_roster_stays() {
    let fleet = Fleet::new(3);
    fleet.fail(1..2, Call::SwapRoster);

    assert_fails(&fleet.run(fleet.builder(1..4).init()), "node1: failed by the test");
}

#[test]
fn repeated_init_removes_each_trace_of_a_change() {
    for trace in ["set 1 1 other", "plan 1 1 other", "outside 0"] {
        let fleet = Fleet::new(3);
        let original = fleet.roster(0).unwrap();
        fleet.set_roster(0, &format!("{original}\n{trace}"));
        fleet.run(fleet.monitor().init()).unwrap();

        assert_eq!(fleet.roster(0), Some(original), "{trace}");
    }
}

#[test]
fn start_fails_if_a_majority_is_outside_the_roster() {
    let fleet = Fleet::new(3);
    for node in 0..2 {
        fleet.set_roster(node, &format!("{}\noutside 0", fleet.roster(2).unwrap()));
    }

    assert_fails(&fleet.run(fleet.builder(0..3).build()), "node0, node1: it is not a member of node set 0");
}

#[test]
fn probe_of_a_changing_or_new_marker_needs_a_verdict() {
    let fleet = Fleet::new(3);
    let restart_guard = fleet.monitor().restart_guard;
    let store = &*fleet.stores[0];
    let identity = fleet.run(fleet.store(0).probe()).unwrap();
    let now = fleet.time.now();
    assert!(!restart_guard.note_probe(0, store, &identity, store.memory_status(), now));
    assert!(restart_guard.note_probe(0, store, &identity, MemoryStatus::Unknown, now));

    fleet.mark(
        0,
        fleet.marker(0).node_set,
        Mark::Quarantine { incarnation: Incarnation::new(7), lasts: MAX_TTL },
    );
    assert!(restart_guard.note_probe(0, store, &identity, store.memory_status(), now));
}

#[test]
fn returned_server_or_changed_verdict_wakes_the_monitor() {
    let fleet = Fleet::new(3);
    let restart_guard = fleet.monitor().restart_guard;
    restart_guard.wake.notified().now_or_never();

    let returned = Rejection::Foreign(ConfigMismatch::ReturnedServer);
    restart_guard.notify_of_vote(0, &Ok(Reply::Granted(Grant::default())), Some(returned));
    assert!(restart_guard.wake.notified().now_or_never().is_some());

    fleet.stores[0].flush();
    fleet.driver().judge_promptly();
    assert!(restart_guard.wake.notified().now_or_never().is_some());
}
