use futures::FutureExt;

use super::fixture::*;
use crate::{LostReason, Occupancy};

const JUMP_MICROS: i64 = 5_000_000;

/// The first inspection notices the jump, and the second finds out whose clock is wrong.
fn jump(fleet: &Fleet, node: usize, micros: i64) {
    fleet.stores[node].step_clock(micros);
    fleet.inspect();
    fleet.inspect();
}

#[test]
fn jump_costs_the_vote_that_shows_it_and_wakes_the_monitor() {
    let fleet = Fleet::new(3);
    assert_eq!(fleet.vote(0), Ok(()));
    fleet.monitor().restart_guard.wake.notified().now_or_never();

    fleet.stores[0].step_clock(JUMP_MICROS);
    assert_eq!(fleet.vote(0), Err(Rejection::ClockMoved(JUMP_MICROS)));
    assert!(fleet.monitor().restart_guard.wake.notified().now_or_never().is_some());
}

#[test]
fn clock_that_was_set_forward_gets_a_quarantine() {
    let fleet = Fleet::new(3);
    jump(&fleet, 0, JUMP_MICROS);

    assert_eq!(fleet.marker(0).floor, None);
    assert!(fleet.count(1, Call::Probe) > 0, "the other clocks are read at once");
}

#[test]
fn clock_that_was_set_back_gets_a_floor_above_its_earlier_time() {
    let fleet = Fleet::new(3);
    fleet.time.advance(TTL);
    jump(&fleet, 0, -JUMP_MICROS);

    assert!(fleet.marker(0).floor > Some(fleet.time.now().as_micros()));
}

#[test]
fn unexplained_step_back_raises_the_floor_too() {
    let fleet = Fleet::new(2);
    jump(&fleet, 0, -JUMP_MICROS);
    fleet.time.advance(MAX_TTL + SECOND);
    fleet.inspect();

    assert!(fleet.marker(0).floor > Some(fleet.time.now().as_micros()));
}

#[test]
fn jump_is_remembered_until_its_quarantine_is_stored() {
    let fleet = Fleet::new(5);
    fleet.fail(0..2, Call::Mark);
    fleet.stores[1].step_clock(JUMP_MICROS);
    jump(&fleet, 0, JUMP_MICROS);

    fleet.server(0).is_down = true;
    fleet.inspect();

    fleet.server(0).is_down = false;
    fleet.server(0).failures.clear();
    fleet.inspect();
    assert_eq!(fleet.marker(0).floor, None);
}

#[test]
fn wrong_own_clock_shortens_leases_and_ends_pending_acquisitions() {
    let fleet = Fleet::new(3);
    let guard = fleet.acquire();
    let valid_until = guard.valid_until();
    fleet.fail(0..3, Call::Extend);
    fleet.delay(0..3, Call::Acquire, MOMENT);

    let pending = fleet.interrupt(fleet.locks.lock("other").retries(0).acquire(), || {
        for store in &fleet.stores {
            store.step_clock(JUMP_MICROS);
        }
        fleet.run(fleet.monitor().inspect());
    });

    assert_fails(&pending, "its clock has recently jumped relative to this machine's");
    assert!(guard.is_valid());
    assert!(guard.valid_until() < valid_until.saturating_sub(5 * SECOND));
    assert_eq!(fleet.monitor().restart_guard.loss_since(0), Some(LostReason::ClockMoved));
}

#[test]
fn jump_during_an_inspection_ends_no_quarantine() {
    let fleet = Fleet::new(5);
    fleet.stores[0].flush();
    fleet.inspect();
    fleet.time.advance(MAX_TTL - SECOND);
    fleet.stores[1].step_clock(JUMP_MICROS);
    fleet.inspect();

    // The quarantine of node 1 is written between the check of the clocks and the admission.
    fleet.time.advance(2 * SECOND);
    fleet.delay(1..2, Call::Mark, MOMENT);
    fleet.interrupt(fleet.monitor().inspect(), || fleet.stores[0].step_clock(JUMP_MICROS));

    assert_eq!(fleet.marker(0).floor, None);
}

#[test]
fn distant_clock_gives_no_token() {
    let fleet = Fleet::new(3);
    jump(&fleet, 0, -20 * JUMP_MICROS);

    assert!(matches!(fleet.vote(0), Err(Rejection::ClockTooFar(_))));
}

#[test]
fn query_notices_a_jump_without_the_monitor() {
    let fleet = Fleet::new(3);
    fleet.fail(2..3, Call::Inspect);
    assert_eq!(fleet.run(fleet.locks.look(NAME)).unwrap().occupancy(), Occupancy::Vacant);

    fleet.stores[0].step_clock(JUMP_MICROS);
    assert_eq!(fleet.run(fleet.locks.look(NAME)).unwrap().occupancy(), Occupancy::Unknown);
}

#[test]
fn idle_client_probes_an_old_clock_first_and_then_all_nodes() {
    let fleet = Fleet::new(3);
    fleet.server(0).clock = fleet.stores[0].clock();

    fleet.time.advance(4 * SECOND);
    fleet.inspect();
    assert_eq!(fleet.count(0, Call::Probe), 1);
    assert_eq!(fleet.count(1, Call::Probe), 0);

    fleet.time.advance(SECOND);
    fleet.inspect();
    assert_eq!(fleet.count(1, Call::Probe), 1);
}

#[test]
fn monitor_inspects_at_least_every_two_seconds() {
    let fleet = Fleet::new(3);
    let _client = fleet.run(fleet.builder(0..3).build()).unwrap();

    for _ in 0..3 {
        fleet.time.advance(MAX_TTL + SECOND);
        fleet.stores[0].flush();
        fleet.time.advance(2 * SECOND);
        assert_eq!(fleet.marker(0).floor, None);
    }
}

#[test]
fn hint_is_the_median_of_the_clocks() {
    let fleet = Fleet::new(3);
    fleet.stores[0].step_clock(1);
    fleet.stores[1].step_clock(JUMP_MICROS);

    assert_eq!(fleet.driver().hint(), fleet.time.now().as_micros() + 1);
}

#[test]
fn one_coarse_clock_makes_hints_follow_the_wall_clock() {
    let fleet = Fleet::new(3);
    fleet.server(0).abilities.counts_from_coarse_clock = true;
    for store in &fleet.stores {
        store.step_clock(-900_000);
    }

    let client = fleet.run(fleet.builder(0..3).build()).unwrap();
    assert_eq!(client.client.driver.hint(), fleet.time.env().wall_micros());
}

#[test]
fn unexplained_jump_has_the_clocks_read_four_times_a_second() {
    let fleet = Fleet::new(2);
    let _client = fleet.run(fleet.builder(0..2).build()).unwrap();
    fleet.stores[0].step_clock(JUMP_MICROS);
    fleet.time.advance(2 * SECOND);

    fleet.forget_requests();
    fleet.time.advance(SECOND);
    assert!(fleet.count(1, Call::Probe) >= 4);
}

#[test]
fn coarse_clock_that_is_not_watched_hides_no_jump_from_a_query() {
    let fleet = Fleet::new(3);
    fleet.server(2).abilities.settable_clock = false;
    let client = fleet.run(fleet.builder(0..3).build()).unwrap();
    client.client.driver.restart_guard.as_ref().unwrap().close();

    fleet.server(2).clock =
        Some(ClockReading { least: -JUMP_MICROS, most: JUMP_MICROS, taken: fleet.time.now() });
    fleet.fail(1..2, Call::Inspect);
    assert_eq!(fleet.run(client.look(NAME)).unwrap().occupancy(), Occupancy::Vacant);

    fleet.stores[0].step_clock(JUMP_MICROS);
    assert_eq!(fleet.run(client.look(NAME)).unwrap().occupancy(), Occupancy::Unknown);
}

#[test]
fn clock_without_a_vote_is_not_listed_as_passed() {
    let fleet = Fleet::new(3);
    for node in 0..3 {
        fleet.server(node).examination.clock = fleet.stores[node].clock();
    }
    fleet.stores[0].step_clock(JUMP_MICROS);

    let report = fleet.run(fleet.locks.preflight());
    let passed = report.findings().iter().filter(|found| found.is(Code::ClockAgrees));
    assert_eq!(passed.filter_map(|found| found.node.as_deref()).collect::<Vec<_>>(), ["node1", "node2"]);
}
