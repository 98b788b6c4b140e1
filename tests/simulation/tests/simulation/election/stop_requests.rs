//! Requests to step down, and what counts as an overrun.

use std::future::pending;
use std::sync::mpsc::channel;

use futures::FutureExt as _;
use redlock::env::Env as _;
use redlock::testing::faulty::{Fault, Op};
use redlock::{LockState, LostReason, StopReason};

use super::fixture::{NAME, TTL};
use crate::world::{MS, SECOND, World};

#[test]
fn request_to_step_down_outlasts_the_ineligibility() {
    let world = World::new(3);
    let process = world.process();
    let mut leadership = world.campaign(&process);
    assert!(!leadership.is_stop_requested());

    process.election.set_eligible(false);
    process.election.set_eligible(true);
    assert!(leadership.is_stop_requested());
    assert_eq!(leadership.stop_requested().now_or_never(), Some(StopReason::Ineligible));

    world.within(SECOND, leadership.resign()).unwrap();
    assert!(!world.campaign(&process).is_stop_requested(), "the request ends with its term");
}

#[test]
fn briefly_ineligible_leader_finishes_its_job_and_keeps_its_priority() {
    let world = World::new(3);
    let process = world.process_with(|builder| builder, |election| election.priority(9).grace(9 * SECOND));
    let (report, jobs) = channel();
    let clock = world.sim.env();
    let leading = process.election.keep_running(move |term| {
        let (report, clock) = (report.clone(), clock.clone());
        async move {
            while term.stop_requested().now_or_never().is_none() {
                report.send(term.epoch()).unwrap();
                clock.sleep_until(clock.now() + 6 * SECOND).await;
            }
            Ok::<(), String>(())
        }
    });
    process.env.spawn(leading.map(Result::unwrap).boxed());
    world.sim.advance(SECOND);
    let first_epoch = jobs.try_recv().unwrap();

    // The first standby takes over. The second one arrives before the old leader campaigns again.
    let [first, second] = [(); 2].map(|()| world.process());
    let next = first.env.run(first.election.campaign());
    world.sim.advance(100 * MS);
    let _last = second.env.run(second.election.campaign());

    process.election.set_eligible(false);
    world.sim.advance(SECOND);
    process.election.set_eligible(true);
    let next = world.within(5 * SECOND, next).unwrap().unwrap();
    assert!(jobs.try_recv().is_err(), "a job starts after the request");

    world.sim.advance(SECOND);
    drop(next);
    world.sim.advance(100 * MS);
    assert!(jobs.try_recv().unwrap() > first_epoch);
}

#[test]
fn wait_limit_continues_after_an_ineligible_time() {
    let world = World::new(3);
    let _leadership = world.campaign(&world.process());
    let process = world.process_with(|builder| builder, |election| election.wait_at_most(10 * SECOND));
    let started = world.sim.now();
    let campaign = process.env.run(process.election.campaign());

    world.sim.advance(8 * SECOND);
    process.election.set_eligible(false);
    world.sim.advance(5 * SECOND);
    process.election.set_eligible(true);

    assert!(world.within(3 * SECOND, campaign).unwrap().unwrap_err().is_busy());
    assert!(world.since(started) >= 15 * SECOND, "the ineligible time counts");
}

#[test]
fn slow_release_is_not_an_overrun() {
    let world = World::new(3);
    let (process, overruns) = world.watched_process(|election| election);
    let (report, terms) = channel();
    let leading = process.election.keep_running(move |term| {
        report.send(term).unwrap();
        pending::<Result<(), String>>()
    });
    process.env.spawn(leading.map(Result::unwrap).boxed());
    world.sim.advance(100 * MS);
    let term = terms.try_recv().unwrap();

    process.links.iter().for_each(|link| link.set_for(Op::Release, Fault::delay(80 * MS, 80 * MS)));
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    (0..3).for_each(|node| world.occupy_name(node, NAME, TTL));
    world.sim.advance(TTL);

    assert_eq!(term.state(), LockState::Lost(LostReason::Superseded));
    assert!(overruns.try_recv().is_err());
}

#[test]
fn revoked_leader_overruns_only_after_its_validity() {
    let world = World::new(3);
    let (process, overruns) = world.watched_process(|election| election);
    let leadership = world.campaign(&process);

    world.within(2 * TTL, world.process().locks.revoke(NAME)).unwrap();
    assert_eq!(leadership.state(), LockState::Lost(LostReason::Revoked));
    assert_eq!(overruns.try_recv().unwrap().1, leadership.valid_until());
}
