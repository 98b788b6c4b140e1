//! `run`: campaigns again and again, and never leaves work behind.

use std::future::{pending, ready};
use std::ops::ControlFlow;

use futures::FutureExt as _;
use futures::future::join;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::Fault;
use redlock::{AcquireError, CampaignError, Health, StopReason};

use super::fixture::{NAME, TTL};
use crate::world::{MS, SECOND, World};

#[test]
fn break_returns_its_value_and_resigns() {
    let world = World::new(5);
    let mut terms = 0;

    let value = world.sim.block_on(world.process().election.run(|term| {
        assert!(!term.remaining().is_zero());
        terms += 1;
        ready(if terms < 4 { ControlFlow::Continue(()) } else { ControlFlow::Break(terms) })
    }));

    assert_eq!(value.unwrap(), Some(4));
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn work_that_outlasts_its_grace_returns_no_value() {
    let world = World::new(5);
    let election = world.process().election.grace(SECOND);

    let running = election.run(|_| {
        election.retire();
        pending::<ControlFlow<()>>()
    });
    assert_eq!(world.within(2 * SECOND, running).unwrap(), None);
}

#[test]
fn retiring_candidate_stops_waiting_at_once() {
    let world = World::new(5);
    let (one, other) = (world.process(), world.process());
    let _leadership = world.campaign(&one);
    let running = other.election.run(|_| async { ControlFlow::<()>::Continue(()) });
    let retiring = world.after(SECOND, || other.election.retire());
    let (value, ()) = world.sim.block_on(join(running, retiring));
    assert_eq!(value.unwrap(), None);
}

#[test]
fn a_run_survives_the_loss_of_a_quorum_and_leads_again() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder.wait_at_most(SECOND), |election| election);
    let mut epochs = Vec::new();
    let running = process.election.run(|term| {
        epochs.push(term.epoch());
        async move {
            match term.stop_requested().await {
                StopReason::Retired => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        }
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
    assert!(epochs.len() >= 4 && epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
}

#[test]
fn shutdown_notifies_the_leader_and_awaits_its_work() {
    let world = &World::new(5);
    let process = world.process();
    let started = world.sim.now();

    let running = process.election.run(|term| async move {
        term.stop_requested().await;
        world.after(SECOND, || ControlFlow::<()>::Continue(())).await
    });
    let shutdown = world.sim.sleep(SECOND).then(|()| process.locks.shutdown(3 * SECOND));

    let (ran, report) = world.within(2 * SECOND + 10 * MS, join(running, shutdown));
    assert!(matches!(ran, Ok(None)), "{ran:?}");
    assert_eq!((report.open_guards, report.unsettled, world.holders(NAME)), (0, 0, 0));
    assert!(world.since(started) >= 2 * SECOND);
}

#[test]
fn shutdown_ends_the_run_of_any_waiting_candidate() {
    for is_eligible in [true, false] {
        let world = World::new(5);
        let (process, leader) = (world.process(), world.process());
        let _leadership = world.campaign(&leader);
        process.election.set_eligible(is_eligible);
        let running = process.election.run(|_| pending::<ControlFlow<()>>());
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
