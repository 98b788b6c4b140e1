//! A leader whose work sends no heartbeats steps down.

use std::future::pending;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use redlock::{ExtendError, Health, LockState, LostReason, ProclaimError, StopReason, Term};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

fn candidate(world: &World) -> Process {
    world.process_with(|builder| builder, |election| election.heartbeat_timeout(SECOND))
}

/// Runs the election in the background. Returns the terms, which the work keeps like a thread that
/// hangs.
fn run<W>(world: &World, process: &Process, work: fn(Term) -> W) -> Arc<Mutex<Vec<Term>>>
where
    W: Future<Output = ControlFlow<()>> + Send + 'static,
{
    let terms = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&terms);
    let running = process.election.run(move |term| {
        kept.lock().unwrap().push(term.clone());
        work(term)
    });
    world.sim.env().spawn(Box::pin(async { drop(running.await) }));
    world.sim.advance(10 * MS);
    terms
}

#[test]
fn leader_is_replaced_when_its_heartbeats_stop() {
    let world = World::new(5);
    let stuck = candidate(&world);
    let next = world.process();
    let leadership = world.campaign(&stuck);
    for _ in 0..20 {
        world.sim.advance(SECOND - MS);
        leadership.heartbeat();
    }
    assert!(leadership.state() == LockState::Held && stuck.election.health().is_ok());

    let began = world.sim.now();
    assert_eq!(world.sim.block_on(leadership.stop_requested()), StopReason::Stalled);
    assert_eq!(world.sim.now(), began + SECOND);
    assert_eq!(stuck.election.health(), Health::Stalled { since: Duration::ZERO });
    assert!(stuck.election.why_cannot_win().unwrap().contains("no heartbeat within 1s"));
    let promised = leadership.valid_until();
    let successor = world.campaign(&next);
    assert!(successor.acquired_at() + MS >= promised && successor.acquired_at() < promised + SECOND);
    assert_eq!(leadership.state(), LockState::Lost(LostReason::Stalled));
    assert!(matches!(stuck.election.health(), Health::Stalled { .. }));
}

#[test]
fn nothing_revives_a_stalled_term() {
    let world = World::new(5);
    let process = candidate(&world);
    let leadership = world.campaign(&process);
    world.sim.advance(SECOND);
    let end = leadership.valid_until();
    while leadership.is_valid() {
        leadership.heartbeat();
        assert!(matches!(process.election.health(), Health::Stalled { .. }));
        let verified = leadership.extend();
        let proclaimed = leadership.proclaim("here");
        assert!(matches!(world.sim.block_on(verified), Err(ExtendError::Lost(LostReason::Stalled))));
        assert!(matches!(world.sim.block_on(proclaimed), Err(ProclaimError::Extend(_))));
        world.sim.advance(100 * MS);
        assert_eq!(leadership.valid_until(), end);
    }
    assert!(matches!(process.election.health(), Health::Overdue { .. }));
}

#[test]
fn a_stalled_leader_that_resigns_can_campaign_again() {
    let world = World::new(5);
    let process = candidate(&world);
    let mut leadership = world.campaign(&process);
    world.sim.advance(SECOND);
    world.sim.block_on(leadership.resign()).unwrap();
    assert_eq!(process.election.health(), Health::Standby);
    assert!(world.campaign(&process).epoch() > leadership.epoch());
}

#[test]
fn repeated_stalls_are_unhealthy_until_a_term_lasts() {
    let world = World::new(5);
    let process = candidate(&world);
    for term in 0..5 {
        let leadership = world.campaign(&process);
        leadership.heartbeat();
        assert_eq!(process.election.health().is_ok(), term < 2);
        world.sim.block_on(leadership.stop_requested());
        drop(leadership);
        assert_eq!(process.election.health().is_ok(), term < 1);
    }
    assert!(process.election.why_cannot_win().unwrap().contains("two terms in a row"));
    process.election.set_eligible(false);
    assert_eq!(process.election.health(), Health::Standby);
    process.election.set_eligible(true);

    let leadership = world.campaign(&process);
    for _ in 0..6 {
        assert!(matches!(process.election.health(), Health::Stalled { .. }));
        world.sim.advance(SECOND / 2);
        leadership.heartbeat();
    }
    assert!(process.election.health().is_ok());
    drop(leadership);
    assert_eq!(process.election.health(), Health::Standby);
}

#[test]
fn a_term_that_has_ended_needs_no_heartbeats() {
    let world = World::new(5);
    let process = candidate(&world);
    let _term = world.campaign(&process).term();
    world.sim.advance(TTL);
    assert_eq!(process.election.health(), Health::Standby);
    assert!(world.sim.block_on(process.election.try_campaign()).unwrap().is_some());
}

#[test]
fn run_drops_stalled_work_within_its_grace_and_its_validity() {
    for (grace, limit) in [(MS, SECOND + 20 * MS), (100 * TTL, TTL)] {
        let world = World::new(5);
        let process = world.process_with(|builder| builder, |e| e.heartbeat_timeout(SECOND).grace(grace));
        let terms = run(&world, &process, |_| pending());
        world.sim.advance(limit);
        assert_eq!(terms.lock().unwrap()[0].state(), LockState::Released);
    }
}

#[test]
fn a_stuck_candidate_stays_out_until_its_work_ends_or_moves() {
    let ends: fn(&mut Vec<Term>) = Vec::clear;
    for recover in [ends, |terms| terms[0].heartbeat()] {
        let world = World::new(5);
        let process = candidate(&world);
        let terms = run(&world, &process, |term| async move {
            assert_eq!(term.stop_requested().await, StopReason::Stalled);
            ControlFlow::Continue(())
        });
        world.sim.advance(10 * TTL);
        assert_eq!((terms.lock().unwrap().len(), world.holders(NAME)), (1, 0));
        assert!(world.sim.block_on(process.election.try_campaign()).unwrap().is_none());
        assert!(matches!(process.election.health(), Health::Stalled { .. }));
        recover(&mut terms.lock().unwrap());
        world.sim.advance(10 * MS);
        assert!(matches!(process.election.health(), Health::Leading { .. }));
    }
}

#[test]
fn a_stuck_candidate_can_retire() {
    let world = World::new(5);
    let process = candidate(&world);
    let _leadership = world.campaign(&process);
    world.sim.advance(2 * TTL);
    let retiring = world.after(SECOND, || process.election.retire());
    let (result, ()) = world.sim.block_on(futures::future::join(process.election.campaign(), retiring));
    assert!(matches!(result, Err(redlock::CampaignError::Retired)));
}

#[test]
fn campaign_that_hangs_at_any_step_yields_the_lock() {
    // The shorter hang ends after the renewal has, but within the validity.
    for hang in [TTL + SECOND, 3 * TTL] {
        let mut hangs_with_the_lock = 0;
        'steps: for polls in 1.. {
            let world = World::new(5);
            let process = candidate(&world);
            let mut campaign = Box::pin(process.election.campaign());
            for _ in 0..polls {
                if campaign.as_mut().now_or_never().is_some() {
                    break 'steps;
                }
                world.sim.advance(3 * MS);
            }
            world.sim.advance(TTL + MS);
            hangs_with_the_lock += usize::from(world.holders(NAME) > 0);
            world.sim.advance(hang.saturating_sub(TTL));
            assert!(hang < 2 * TTL || world.holders(NAME) == 0, "it keeps the lock after {polls} polls");

            let leadership = world.sim.block_on(campaign).unwrap();
            for _ in 0..20 {
                world.sim.advance(SECOND / 2);
                leadership.heartbeat();
            }
            assert_eq!(leadership.state(), LockState::Held, "after {polls} polls");
        }
        assert!(hangs_with_the_lock > 0, "no hang came after the renewal had begun");
    }
}

#[test]
fn a_timeout_below_the_round_trip_can_win() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder, |election| election.heartbeat_timeout(MS));
    assert!(world.sim.block_on(process.election.try_campaign()).unwrap().is_some());
}
