//! A leader's steps end with its term, and an abandoned one raises no false alarm.

use std::future::pending;
use std::time::Duration;

use redlock::{Health, StepError, Term};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

const LONGEST: Duration = Duration::from_secs(2);

#[test]
fn every_request_to_step_down_refuses_a_step() {
    let requests: [fn(&World, &Process); 4] = [
        |_, process| process.election.retire(),
        |_, process| process.election.set_eligible(false),
        |world, process| {
            assert_eq!(world.within(SECOND, process.locks.shutdown(Duration::ZERO)).open_guards, 1)
        },
        |world, _| world.sim.advance(SECOND + MS),
    ];

    for request in requests {
        let world = World::new(3);
        let process = world.process_with(|locks| locks, |election| election.heartbeat_timeout(SECOND));
        let leadership = world.campaign(&process);
        leadership.step(MS).unwrap().done();

        request(&world, &process);
        assert_eq!(leadership.step(MS).unwrap_err(), StepError::StopRequested);
    }
}

#[test]
fn error_after_a_request_to_stop_causes_no_backoff() {
    let world = World::new(3);
    let election = world.process().election;

    let mut starts = Vec::new();
    let running = election.keep_running(|term| {
        starts.push(world.sim.now());
        election.set_eligible(false);
        election.set_eligible(true);
        if starts.len() == 2 {
            election.retire();
        }
        std::future::ready(term.step(MS).map(drop))
    });

    world.within(TTL, running).unwrap();
    assert!(starts[1].saturating_since(starts[0]) < 200 * MS, "{starts:?}");
}

#[test]
fn error_counts_as_a_failure_only_if_the_refusal_has_cleared() {
    for has_cleared in [false, true] {
        let world = &World::new(3);
        let process = &world.process();

        let mut starts = Vec::new();
        let running = process.election.keep_running(|term| {
            starts.push(world.sim.now());
            let is_first = starts.len() == 1;
            async move {
                if !is_first {
                    process.election.retire();
                    return Ok(());
                }

                process.cut_off();
                world.sim.sleep(TTL / 2).await;
                let refusal = term.step(TTL / 2).unwrap_err();
                process.reconnect();
                if has_cleared {
                    term.extend().await.unwrap();
                }
                Err(refusal)
            }
        });

        world.within(2 * TTL, running).unwrap();
        let pause = starts[1].saturating_since(starts[0]) - TTL / 2;
        assert_eq!(pause >= 500 * MS, has_cleared, "{pause:?}");
    }
}

async fn hang_in_a_step(term: Term) -> Result<(), StepError> {
    let _step = term.step(LONGEST)?;
    pending().await
}

#[test]
fn abandoned_step_is_neither_a_stall_nor_an_overrun() {
    for is_outage in [false, true] {
        let world = World::new(3);
        let (process, overruns) = world.watched_process(|election| election.grace(10 * MS));
        drop(process.env.run(process.election.keep_running(hang_in_a_step)));
        world.sim.advance(100 * MS);

        if is_outage {
            process.cut_off();
            world.sim.advance(TTL - 300 * MS);
        }
        process.election.retire();

        // The grace begins once the step is overdue. In the outage, it has been so for long.
        world.sim.advance(if is_outage { 20 * MS } else { LONGEST - 80 * MS });
        assert_eq!(world.holders(NAME), 3);

        let locks = process.locks.clone();
        let shutdown = process.env.run(async move { locks.shutdown(TTL).await });
        for _ in 0..40 {
            assert_eq!(process.election.health(), Health::Standby);
            world.sim.advance(TTL / 20);
        }

        assert_eq!(world.within(MS, shutdown).unwrap().unprotected_work, 0);
        assert!(overruns.try_recv().is_err());
    }
}
