//! After a leader has failed, a healthy standby leads next, whenever the old keys disappear.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use redlock::testing::faulty::{Fault, Op};
use redlock::{Election, LockName, LocksBuilder, Term};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

const DELAY: Duration = Duration::from_secs(3);
/// Long enough for any of the failures, and for its keys to expire.
const FAILOVER: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// The work returns an error.
    Error,
    /// The same, while a thread keeps a work token for longer than the pause after an error.
    ErrorBesideThread,
    /// The same in the middle of a step, which delays the release.
    ErrorInStep,
    /// The work returns an error after a renewal has failed.
    ErrorInOutage,
    /// The work misses its heartbeat.
    Stall,
    /// An operator revokes the leadership.
    Revocation,
}

const FAILURES: [Failure; 6] = [
    Failure::Error,
    Failure::ErrorBesideThread,
    Failure::ErrorInStep,
    Failure::ErrorInOutage,
    Failure::Stall,
    Failure::Revocation,
];

#[test]
fn standby_leads_after_a_failed_leader() {
    let mut faults = Vec::new();
    for failure in FAILURES {
        for has_queue in [true, false] {
            for delay in [Duration::ZERO, DELAY] {
                let terms = count_terms_beside_standby(failure, has_queue, delay);
                if terms != 1 {
                    faults.push(format!("{failure:?}, queue {has_queue}, delay {delay:?}: {terms} terms"));
                }
            }
        }
    }

    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn only_candidate_leads_again_after_its_failure() {
    for failure in FAILURES {
        let world = World::new(3);
        let process = start_candidate(&world, |builder| builder, DELAY);
        let terms = lead_and_fail(&world, &process, failure);

        world.sim.advance(FAILOVER);
        assert!(terms.load(Ordering::Relaxed) > 1, "{failure:?}");
    }
}

#[test]
fn only_candidate_does_not_wait_for_keys_that_others_have_deleted() {
    let world = World::new(3);
    let process = start_candidate(&world, |builder| builder, DELAY);
    let (report, terms) = std::sync::mpsc::channel();
    drop(process.env.run(process.election.keep_running(move |_| {
        report.send(()).unwrap();
        pending::<WorkResult>()
    })));

    world.sim.advance(SECOND);
    let name = LockName::new(NAME).unwrap();
    world.nodes.iter().for_each(|node| node.evict(&name));
    world.sim.advance(TTL / 2);
    assert_eq!(terms.try_iter().count(), 2);
}

#[test]
fn only_candidate_leads_again_soon_after_its_keys_are_gone() {
    for is_outage in [true, false] {
        let world = World::new(3);
        let process = start_candidate(&world, |builder| builder.acquire_interval(5 * SECOND), DELAY);
        let (report, terms) = std::sync::mpsc::channel();
        drop(process.env.run(process.election.keep_running(move |_| {
            report.send(()).unwrap();
            pending::<WorkResult>()
        })));
        world.sim.advance(100 * MS);

        // Either way, the first term's renewals no longer extend its keys.
        if is_outage {
            process.cut_off();
        } else {
            drop(process.env.run(process.locks.revoke(NAME)));
        }
        world.sim.advance(TTL);
        process.reconnect();

        world.sim.advance(DELAY + 1_300 * MS);
        assert_eq!(terms.try_iter().count(), 2, "outage: {is_outage}");
    }
}

#[test]
fn leader_that_was_cut_short_loses_its_priority() {
    let world = World::new(3);
    let failed = world.process().election.priority(9);
    let mut leadership = world.within(SECOND, failed.campaign()).unwrap();
    leadership.mark_cut_short();
    world.within(SECOND, leadership.resign()).unwrap();

    let interim = world.campaign(&world.process());
    let standby = world.process();
    let next = standby.env.run(standby.election.campaign());
    world.sim.advance(100 * MS);
    drop(standby.env.run(failed.campaign()));
    world.sim.advance(100 * MS);

    drop(interim);
    assert!(world.within(SECOND, next).unwrap().is_ok());
}

#[test]
fn retirement_ends_the_wait_for_the_old_keys() {
    let world = World::new(3);
    let election = start_candidate(&world, |builder| builder, DELAY).election.heartbeat_timeout(SECOND);
    let running =
        world.sim.client(Default::default()).run(election.keep_running(|_| pending::<WorkResult>()));

    world.sim.advance(3 * SECOND);
    assert_eq!(world.holders(NAME), 3);
    election.retire();
    world.within(MS, running).unwrap().unwrap();
}

type WorkResult = Result<(), &'static str>;

/// Returns how often the failing candidate leads. The standby is farther from the nodes and polls
/// less often, so it would lose a race.
fn count_terms_beside_standby(failure: Failure, has_queue: bool, delay: Duration) -> usize {
    let world = World::new(3);
    let failing = start_candidate(&world, |builder| builder.wait_queue(has_queue), delay);
    let terms = lead_and_fail(&world, &failing, failure);

    let standby = start_candidate(&world, |builder| builder.wait_queue(has_queue), delay);
    standby.links.iter().for_each(|link| link.set(Fault::delay(20 * MS, 20 * MS)));
    let _leadership = world.within(10 * FAILOVER, standby.election.campaign()).unwrap();

    terms.load(Ordering::Relaxed)
}

fn start_candidate(
    world: &World,
    locks: impl FnOnce(LocksBuilder) -> LocksBuilder,
    delay: Duration,
) -> Process {
    world.process_with(
        |builder| locks(builder.node_timeout(200 * MS)),
        |election| election.takeover_delay(delay),
    )
}

/// Makes the process the leader. Its first three terms fail. Returns the number of its terms.
fn lead_and_fail(world: &World, process: &Process, failure: Failure) -> Arc<AtomicUsize> {
    let terms = Arc::new(AtomicUsize::new(0));
    let election: Election = match failure {
        Failure::Stall => process.election.clone().heartbeat_timeout(SECOND),
        _ => process.election.clone(),
    };

    let (counter, own) = (Arc::clone(&terms), process.clone());
    let running = election.keep_running(move |term| {
        let must_fail = counter.fetch_add(1, Ordering::Relaxed) < 3;
        let process = own.clone();
        async move { if must_fail { fail(process, term, failure).await } else { Ok(()) } }
    });

    drop(process.env.run(running));
    world.sim.advance(100 * MS);
    terms
}

async fn fail(process: Process, term: Term, failure: Failure) -> WorkResult {
    let env = process.locks.env();
    let sleep = |time| env.sleep_until(env.now() + time);
    sleep(SECOND / 2).await;

    match failure {
        Failure::Error => {}
        Failure::ErrorBesideThread => {
            let (working, thread) = (term.working(), sleep(TTL / 2));
            env.spawn(Box::pin(async move {
                thread.await;
                drop(working);
            }));
        }
        Failure::ErrorInStep => drop(term.step(TTL / 2).unwrap()),
        Failure::ErrorInOutage => {
            process.links.iter().for_each(|link| link.set_for(Op::Extend, Fault::refuse()));
            assert!(term.extend().await.is_err());
            process.links.iter().for_each(|link| link.set_for(Op::Extend, Fault::none()));
        }
        Failure::Stall => pending().await,
        Failure::Revocation => {
            drop(process.env.run(process.locks.revoke(NAME)));
            pending().await
        }
    }

    Err("the database is down")
}
