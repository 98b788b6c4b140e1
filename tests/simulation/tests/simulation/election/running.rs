//! `run`: campaigns again and again, and never leaves work behind.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{join, select};
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, CampaignError, Health, Instant, StopReason, Term};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

/// The events of a leader's work, with their times.
#[derive(Default)]
struct Diary(Mutex<Vec<(&'static str, Instant)>>);

impl Diary {
    fn note(&self, what: &'static str, at: Instant) {
        self.0.lock().unwrap().push((what, at));
    }

    fn at(&self, what: &str) -> Option<Instant> {
        self.0.lock().unwrap().iter().find(|(noted, _)| *noted == what).map(|(_, at)| *at)
    }
}

/// Notes when it is dropped.
struct Ended<'a>(&'a Diary, &'a World);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.note("ended", self.1.sim.now());
    }
}

/// Work that stops `patience` after the request to stop.
async fn stops_after(term: Term, world: &World, diary: &Diary, patience: Duration) -> ControlFlow<()> {
    diary.note("began", world.sim.now());
    let _ended = Ended(diary, world);
    let reason = term.stop_requested().await;
    diary.note("told", world.sim.now());
    world.sim.sleep(patience).await;
    if matches!(reason, StopReason::Retired) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

fn run<'a>(
    process: &'a Process,
    world: &'a World,
    diary: &'a Diary,
    patience: Duration,
) -> impl Future<Output = Result<Option<()>, CampaignError>> + 'a {
    process.election.run(move |term| stops_after(term, world, diary, patience))
}

#[test]
fn leader_that_stops_during_a_hung_renewal_delays_its_successor() {
    for resigns in [true, false] {
        let world = World::new(5);
        let process = world
            .process_with(|builder| builder.takeover_delay(TTL).node_timeout(TTL / 2), |election| election);
        let mut leadership = world.campaign(&process);
        process.links.iter().for_each(|link| link.set_for(Op::Extend, Fault::drop_request()));

        assert_eq!(world.within(TTL, leadership.stop_requested()), StopReason::AtRisk);
        assert!(leadership.renewal_error().is_none());
        if resigns {
            world.within(TTL, leadership.resign()).unwrap();
        }
        drop(leadership);

        world.sim.advance(TTL);
        assert_eq!(world.holders(NAME), 5, "resigns: {resigns}");
    }
}

#[test]
fn break_returns_its_value_and_resigns() {
    let world = World::new(5);
    let process = world.process();
    let terms = AtomicUsize::new(0);
    let value = world.sim.block_on(process.election.run(|term| {
        let terms = &terms;
        async move {
            assert!(!term.remaining().is_zero());
            match terms.fetch_add(1, Ordering::SeqCst) {
                0..3 => ControlFlow::Continue(()),
                _ => ControlFlow::Break(term.epoch()),
            }
        }
    }));
    assert!(value.unwrap().is_some());
    assert_eq!(terms.load(Ordering::SeqCst), 4);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn a_leader_that_continues_leaves_the_others_their_turn() {
    let world = World::new(5);
    let (one, other) = (world.process(), world.process());
    let turns = Mutex::new(Vec::new());
    let work = |who: &'static str| {
        let turns = &turns;
        let sim = &world.sim;
        move |_: Term| async move {
            turns.lock().unwrap().push(who);
            sim.sleep(10 * MS).await;
            ControlFlow::<()>::Continue(())
        }
    };

    let both = select(Box::pin(one.election.run(work("one"))), Box::pin(other.election.run(work("other"))));
    drop(world.sim.block_on(select(both, world.sim.sleep(2 * SECOND))));

    let turns = turns.lock().unwrap();
    for who in ["one", "other"] {
        let theirs = turns.iter().filter(|turn| **turn == who).count();
        assert!(theirs >= turns.len() / 4 && turns.len() >= 20, "{turns:?}");
    }
}

#[test]
fn a_grace_ends_work_that_ignores_a_step_down() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder, |election| election.grace(2 * SECOND));
    let diary = Diary::default();
    let running = run(&process, &world, &diary, 100 * TTL);
    let retiring = async {
        world.sim.sleep(10 * SECOND).await;
        process.election.retire();
        let at = world.sim.now();
        while diary.at("ended").is_none() {
            world.sim.sleep(MS).await;
        }
        at
    };
    let (value, at) = world.sim.block_on(join(running, retiring));
    assert_eq!(value.unwrap(), None, "the work never said a word");
    let took = diary.at("ended").unwrap().saturating_since(at);
    assert!(took >= 2 * SECOND && took < 2 * SECOND + 10 * MS, "{took:?}");
}

#[test]
fn retiring_candidate_stops_waiting_at_once() {
    let world = World::new(5);
    let (one, other) = (world.process(), world.process());
    let _leadership = world.campaign(&one);
    let running = other.election.run(|_| async { ControlFlow::<()>::Continue(()) });
    let retiring = async {
        world.sim.sleep(SECOND).await;
        other.election.retire();
    };
    let (value, ()) = world.sim.block_on(join(running, retiring));
    assert_eq!(value.unwrap(), None);
}

#[test]
fn a_run_survives_the_loss_of_a_quorum_and_leads_again() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder.wait_at_most(SECOND), |election| election);
    let diary = Diary::default();
    let epochs = Arc::new(Mutex::new(Vec::new()));
    let running = process.election.run(|term| {
        epochs.lock().unwrap().push(term.epoch());
        stops_after(term, &world, &diary, MS)
    });

    let disturbing = async {
        for _ in 0..3 {
            world.sim.sleep(3 * TTL).await;
            process.links.iter().take(3).for_each(|link| link.set(Fault::drop_request()));
            world.sim.sleep(3 * TTL).await;
            process.reconnect();
        }
        world.sim.sleep(3 * TTL).await;
        process.election.retire();
    };

    let (value, ()) = world.sim.block_on(join(running, disturbing));
    assert_eq!(value.unwrap(), Some(()));
    let epochs = epochs.lock().unwrap();
    assert!(epochs.len() >= 4 && epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
}

#[test]
fn a_wrong_request_ends_a_run_at_once() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder, |election| election.ttl(3600 * SECOND));
    let ran = AtomicBool::new(false);
    let result = world.sim.block_on(process.election.run(|_| {
        ran.store(true, Ordering::SeqCst);
        async { ControlFlow::<()>::Continue(()) }
    }));
    assert!(matches!(result, Err(CampaignError::Acquire(_))));
    assert!(!ran.load(Ordering::SeqCst));
}

#[test]
fn a_dropped_run_drops_its_work_first_and_resigns() {
    let world = World::new(5);
    let process = world.process();
    let diary = Diary::default();
    let running = run(&process, &world, &diary, SECOND);
    drop(world.sim.block_on(select(Box::pin(running), world.sim.sleep(SECOND))));
    assert!(diary.at("ended").is_some());
    world.sim.advance(10 * MS);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn shutdown_notifies_the_leader_and_awaits_its_work() {
    let world = World::new(5);
    let process = world.process();
    let diary = Diary::default();
    let mut shut_down = None;

    let running = run(&process, &world, &diary, SECOND);
    let shutting = async {
        while diary.at("began").is_none() {
            world.sim.sleep(MS).await;
        }
        shut_down = Some(world.sim.now());
        process.locks.shutdown(3 * SECOND).await
    };

    let (ran, report) = world.sim.block_on(join(running, shutting));
    assert!(matches!(ran, Ok(None)), "{ran:?}");
    assert_eq!((report.open_guards, report.unsettled), (0, 0));
    assert_eq!(diary.at("told"), shut_down);
    assert_eq!(diary.at("ended"), shut_down.map(|at| at.saturating_add(SECOND)));
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn shutdown_ends_the_run_of_any_waiting_candidate() {
    for is_eligible in [true, false] {
        let world = World::new(5);
        let (process, leader) = (world.process(), world.process());
        let _leadership = world.campaign(&leader);
        process.election.set_eligible(is_eligible);
        let diary = Diary::default();
        let running = run(&process, &world, &diary, SECOND);
        let shutting = async {
            world.sim.sleep(SECOND).await;
            process.locks.shutdown(SECOND).await
        };
        let (ran, _) = world.sim.block_on(join(running, shutting));
        assert!(matches!(ran, Ok(None)), "{ran:?}");
        let campaign = world.sim.block_on(process.election.campaign());
        assert!(matches!(campaign, Err(CampaignError::Acquire(AcquireError::ShutDown))), "{campaign:?}");
    }
}

#[test]
fn a_candidate_is_unhealthy_while_the_nodes_refuse_its_login() {
    let world = World::new(5);
    let (leader, standby) = (world.process(), world.process());
    let _leadership = world.campaign(&leader);
    let denied = Fault::fail(NodeErrorKind::Denied, Effect::None);
    standby.links.iter().for_each(|link| link.set(denied.clone()));
    let running = standby.election.run(|_| async { ControlFlow::Break(()) });
    world.sim.env().spawn(Box::pin(async { drop(running.await) }));
    world.sim.advance(SECOND);
    assert_eq!(standby.election.health(), Health::CannotWin);
    assert!(standby.election.why_cannot_win().unwrap().contains("node-0"));
    standby.reconnect();
    world.sim.advance(10 * SECOND);
    assert_eq!(standby.election.health(), Health::Standby);
}
