//! `keep_running` survives errors of its work, and stops work that ignores requests.

use std::future::{pending, ready};
use std::time::Duration;

use futures::future::join;
use redlock::{AcquireError, CampaignError, StopReason};

use super::fixture::{NAME, Process, TTL};
use crate::world::{HOUR, MS, SECOND, World};

type WorkResult = Result<(), &'static str>;
const FAILURE: WorkResult = Err("the database is down");

#[test]
fn pause_grows_to_a_limit_and_starts_over() {
    let world = &World::new(3);
    let election = world.process().election;
    // The length of each term in seconds, its result, and the least pause after it in milliseconds.
    let mut terms = [500, 1_000, 2_000, 4_000, 5_000, 5_000].map(|pause| (0, FAILURE, pause)).to_vec();
    terms.extend([(60, FAILURE, 500), (0, FAILURE, 1_000), (0, Ok(()), 50), (0, FAILURE, 500)]);

    let mut starts = Vec::new();
    let running = election.keep_running(|_| {
        let (length, result, _) = terms.get(starts.len()).copied().unwrap_or_else(|| {
            election.retire();
            (0, Ok(()), 0)
        });
        starts.push(world.sim.now());
        async move {
            world.sim.sleep(length * SECOND).await;
            result
        }
    });
    world.within(HOUR, running).unwrap();

    for (term, &(length, _, least)) in terms.iter().enumerate() {
        let pause = starts[term + 1].saturating_since(starts[term]) - length * SECOND;
        assert!((least * MS..(2 * least + 10) * MS).contains(&pause), "term {term}: {pause:?}");
    }
}

#[test]
fn failed_leader_goes_behind_the_others() {
    let world = World::new(3);
    let failing = world.process().election.priority(9);
    let (report, errors) = std::sync::mpsc::channel();
    let running = failing.keep_running(move |_| {
        report.send(()).unwrap();
        ready(FAILURE)
    });
    world.sim.env().spawn(Box::pin(async { running.await.unwrap() }));
    world.sim.advance(100 * MS);
    let leadership = world.within(10 * MS, world.process().election.campaign()).unwrap();
    world.sim.advance(2 * SECOND);
    assert!(failing.health().is_ok() && failing.why_cannot_win().is_none());

    let resign = world.after(SECOND, || drop(leadership));
    let next = world.process().election.priority(1);
    let next = world.within(2 * SECOND, join(next.campaign(), resign)).0.unwrap();
    world.sim.advance(100 * MS);
    assert!(next.is_valid() && errors.try_iter().count() == 1);
}

/// Returns the time that `keep_running` takes to end after `retire`, and after a shutdown.
fn times_to_stop<W: Future<Output = WorkResult>>(grace: Option<Duration>, work: fn() -> W) -> [Duration; 2] {
    let stops: [fn(&World, &Process); 2] = [
        |_, process| process.election.retire(),
        |world, process| {
            let locks = process.locks.clone();
            world
                .sim
                .env()
                .spawn(Box::pin(async move { assert_eq!(locks.shutdown(HOUR).await.open_guards, 0) }));
        },
    ];
    stops.map(|stop| {
        let world = World::new(3);
        let process = world.process();
        let election = grace.into_iter().fold(process.election.clone(), redlock::Election::grace);
        let stop = async {
            world.sim.sleep(100 * MS).await;
            stop(&world, &process);
            world.sim.now()
        };
        let (result, stopped) = world.within(60 * SECOND, join(election.keep_running(|_| work()), stop));
        result.unwrap();
        assert_eq!(world.holders(NAME), 0);
        world.since(stopped)
    })
}

#[test]
fn stop_ends_the_pause() {
    assert_eq!(times_to_stop(None, || ready(FAILURE)), [Duration::ZERO; 2]);
}

#[test]
fn endless_work_is_dropped_after_the_grace() {
    assert_eq!(times_to_stop(None, pending).map(|time| time.as_secs()), [1; 2]);
    assert_eq!(times_to_stop(Some(9 * SECOND), pending).map(|time| time.as_secs()), [9; 2]);
}

#[test]
fn grace_applies_after_renewals_have_recovered() {
    let world = &World::new(3);
    let process = &world.process_with(|locks| locks, |election| election.stop_margin(TTL / 2));
    let running = process.election.keep_running(|term| async move {
        process.cut_off();
        assert_eq!(term.stop_requested().await, StopReason::AtRisk);
        process.reconnect();
        world.sim.sleep(2 * TTL).await;
        process.election.retire();
        pending::<WorkResult>().await
    });
    world.within(3 * TTL, running).unwrap();
}

#[test]
fn invalid_settings_end_the_loop() {
    let world = World::new(3);
    let result = world.within(SECOND, world.process().election.ttl(HOUR).keep_running(|_| ready(FAILURE)));
    assert!(matches!(result, Err(CampaignError::Acquire(AcquireError::TtlAboveMax { .. }))));
}
