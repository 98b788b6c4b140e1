//! The end of a term is reported as a loss only if failing renewals have forced it.

use std::future::pending;

use redlock::testing::was_forced_to_end;
use redlock::{Leadership, LockState, StopReason};

use super::fixture::TTL;
use crate::world::{SECOND, World};

/// Resigns, and returns whether that is reported as a loss.
fn resigns_with_loss(world: &World, mut leadership: Leadership) -> bool {
    drop(world.sim.block_on(leadership.resign()));
    assert_eq!(leadership.state(), LockState::Released);
    was_forced_to_end(&leadership)
}

#[test]
fn work_dropped_in_an_outage_is_a_loss() {
    let world = World::new(3);
    let process = world.process();
    let mut terms = Vec::new();

    let running = process.election.clone().grace(2 * TTL).keep_running(|term| {
        terms.push(term);
        process.cut_off();
        process.election.retire();
        pending::<Result<(), String>>()
    });
    world.within(2 * TTL, running).unwrap();

    assert!(was_forced_to_end(&terms[0]));
}

#[test]
fn recovery_prevents_the_loss_only_if_the_work_goes_on() {
    for (time_to_stop, is_loss) in [(SECOND, true), (TTL, false)] {
        let world = World::new(3);
        let process = world.process_with(|locks| locks, |election| election.stop_margin(TTL / 2));
        let leadership = world.campaign(&process);

        process.cut_off();
        assert_eq!(world.sim.block_on(leadership.stop_requested()), StopReason::AtRisk);
        process.reconnect();
        world.sim.block_on(world.sim.sleep(time_to_stop));

        assert_eq!(leadership.state(), LockState::Held);
        assert_eq!(resigns_with_loss(&world, leadership), is_loss);
    }
}

#[test]
fn resignation_after_one_failed_renewal_is_no_loss() {
    let world = World::new(3);
    let process = world.process();
    let leadership = world.campaign(&process);

    process.cut_off();
    world.sim.block_on(leadership.extend()).unwrap_err();

    assert!(!resigns_with_loss(&world, leadership));
}

#[test]
fn drop_after_a_failed_renewal_is_a_loss_unless_planned() {
    for is_planned in [false, true] {
        let world = World::new(3);
        let process = world.process();
        let leadership = world.campaign(&process);
        let term = leadership.term();

        process.cut_off();
        world.sim.block_on(leadership.extend()).unwrap_err();
        process.election.set_eligible(!is_planned);
        drop(leadership);

        assert_eq!(was_forced_to_end(&term), !is_planned);
    }
}
