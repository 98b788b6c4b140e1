//! A candidate that no longer campaigns is unhealthy, unless its caller wants that.

use std::future::{Ready, pending, ready};
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use redlock::{Health, Term};

use super::fixture::{NAME, Process};
use crate::world::{MS, SECOND, World};

fn run_and_drop(world: &World, process: &Process) {
    world.run_for(SECOND, process.election.run(|_| pending::<ControlFlow<()>>()));
}

fn assert_panics(world: &World, future: impl Future) {
    assert!(world.sim.block_on(AssertUnwindSafe(future).catch_unwind()).is_err());
    world.sim.advance(10 * MS);
    assert_eq!(world.holders(NAME), 0);
}

/// Checks the health and its reason, and that the next run ends it.
#[track_caller]
fn assert_unhealthy(world: &World, process: &Process, health: Health, why: &str) {
    assert_eq!((process.election.health(), health.is_ok()), (health, false));
    assert!(process.election.why_cannot_win().unwrap().contains(why));
    world.sim.block_on(process.election.run(|_| ready(ControlFlow::Break(())))).unwrap();
    assert_eq!(process.election.health(), Health::Standby);
    assert!(process.election.why_cannot_win().unwrap().starts_with("this candidate stopped campaigning"));
}

#[test]
fn break_is_reported_until_a_campaign_or_retirement() {
    let ends: [fn(&World, &Process); 2] =
        [|world, process| drop(world.campaign(process)), |_, process| process.election.retire()];
    for end in ends {
        let world = World::new(3);
        let process = world.process();
        world.sim.block_on(process.election.run(|_| ready(ControlFlow::Break(())))).unwrap();
        assert!(process.election.health().is_ok());
        assert!(process.election.why_cannot_win().unwrap().contains("use `keep_running`"));
        end(&world, &process);
        assert_eq!(process.election.why_cannot_win(), None);
    }
}

#[test]
fn panic_is_unhealthy_until_the_next_run() {
    let world = World::new(5);
    let process = world.process();
    let election = &process.election;

    assert_panics(&world, election.run::<(), _, _>(|term| async move { panic!("in {}", term.name()) }));
    assert_unhealthy(&world, &process, Health::Panicked, "panicked: in chief");

    assert_panics(&world, election.run(|_: Term| -> Ready<ControlFlow<()>> { panic!("no work") }));
    assert_unhealthy(&world, &process, Health::Panicked, "panicked: no work");

    assert_panics(&world, async {
        let _leadership = election.campaign().await.unwrap();
        panic!("at work");
    });
    assert_unhealthy(&world, &process, Health::Panicked, "panicked");
}

#[test]
fn failed_or_dropped_run_is_unhealthy_until_the_next_one() {
    let world = World::new(5);
    let process = world.process();

    run_and_drop(&world, &process);
    assert_unhealthy(&world, &process, Health::Cancelled, "was dropped");

    let wrong = process.election.clone().ttl(3600 * SECOND);
    world.sim.block_on(wrong.run(|_| ready(ControlFlow::Break(())))).unwrap_err();
    assert_unhealthy(&world, &process, Health::CannotWin, "3600s");
}

#[test]
fn dropped_run_is_healthy_if_withdrawn_or_still_running() {
    let reasons: [fn(&World, &Process); 4] = [
        |_, process| process.election.retire(),
        |_, process| process.election.set_eligible(false),
        |world, process| assert_eq!(world.sim.block_on(process.locks.shutdown(SECOND)).open_guards, 0),
        |world, process| {
            let running = process.election.run(|_| pending::<ControlFlow<()>>());
            world.sim.env().spawn(Box::pin(async { drop(running.await) }));
            run_and_drop(world, process);
        },
    ];

    for reason in reasons {
        let world = World::new(5);
        let leader = world.process();
        let (_leadership, process) = (world.campaign(&leader), world.process());
        run_and_drop(&world, &process);
        reason(&world, &process);
        assert_eq!(process.election.health(), Health::Standby);
    }
}
