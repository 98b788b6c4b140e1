//! Work tokens of leaders.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::{Receiver, channel};

use futures::FutureExt as _;
use futures::future::join;
use redlock::env::Env as _;
use redlock::{
    Election, ExtendError, Health, Instant, LockState, LostReason, Overrun, StopReason, Term, Working,
};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

/// A leader whose work passes a token to the test, as it would to a thread.
struct Leader {
    process: Process,
    terms: Receiver<(Term, Working)>,
    overruns: Receiver<(Overrun, Instant)>,
}

fn lead<W>(world: &World, settings: fn(Election) -> Election, work: fn(Term) -> W) -> (Leader, Term, Working)
where
    W: Future<Output = Result<(), &'static str>> + Send + 'static,
{
    let (process, overruns) = world.watched_process(settings);

    let (sender, terms) = channel();
    let running = process.election.keep_running(move |term| {
        sender.send((term.clone(), term.working().unwrap())).unwrap();
        work(term)
    });
    process.env.spawn(running.map(Result::unwrap).boxed());
    world.sim.advance(100 * MS);

    let (term, token) = terms.try_recv().unwrap();
    (Leader { process, terms, overruns }, term, token)
}

#[test]
fn token_of_a_cut_off_leader_overruns_and_defers_the_next_campaign() {
    let world = World::new(3);
    let (leader, term, token) = lead(&world, |election| election, |_| pending());
    let election = &leader.process.election;

    leader.process.cut_off();
    world.sim.advance(TTL);
    assert_eq!(leader.overruns.try_recv().unwrap().0.reason, LostReason::Expired);
    assert!(matches!(election.health(), Health::Overdue { .. }));
    assert!(election.why_cannot_win().unwrap().contains("work token"));
    assert!(term.working().is_none());

    leader.process.reconnect();
    world.sim.advance(3 * TTL);
    assert!(world.within(MS, election.try_campaign()).unwrap().is_none());
    assert!(leader.terms.try_recv().is_err());
    assert_eq!(world.holders(NAME), 0);

    drop(token);
    assert_eq!(election.health(), Health::Standby);
    world.sim.advance(SECOND);
    assert!(leader.terms.try_recv().is_ok());
}

#[test]
fn stored_term_is_no_running_work() {
    let world = World::new(3);
    let (leader, _term, token) = lead(&world, |election| election, |_| pending());
    drop(token);

    leader.process.cut_off();
    world.sim.advance(2 * TTL);
    assert!(leader.overruns.try_recv().is_err());
    assert_eq!(leader.process.election.health(), Health::Standby);
}

#[test]
fn term_is_left_to_expire_after_the_grace() {
    let world = World::new(3);
    let (leader, term, _token) = lead(&world, |election| election.grace(SECOND), |_| pending());

    leader.process.election.retire();
    world.sim.advance(SECOND + 10 * MS);
    let end = term.valid_until();
    assert!(term.working().is_none());
    assert!(matches!(world.within(MS, term.extend()), Err(ExtendError::Lost(LostReason::Stalled))));

    let _next = world.campaign(&world.process());
    assert!((end + TTL / 100..end + SECOND).contains(&world.sim.now()));
    assert_eq!(leader.overruns.try_recv().unwrap().0.reason, LostReason::Stalled);
    assert_eq!(world.sim.block_on(leader.process.locks.shutdown(TTL)).open_guards, 1);
}

#[test]
fn token_that_ends_within_the_validity_resigns() {
    let world = World::new(3);
    let (leader, term, token) = lead(&world, |election| election.grace(SECOND), |_| pending());

    leader.process.election.retire();
    world.sim.advance(2 * SECOND);
    drop(token);
    world.sim.advance(10 * MS);

    assert_eq!(term.state(), LockState::Released);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn token_of_failed_work_is_renewed_until_the_grace_has_passed() {
    let world = World::new(3);
    let (leader, term, _token) =
        lead(&world, |election| election.grace(3 * TTL), |_| async { Err("failed") });

    world.sim.advance(10 * TTL);
    assert_eq!(term.stop_requested().now_or_never(), Some(StopReason::Resigned));
    assert!(matches!(leader.process.election.health(), Health::Stalled { .. }));

    leader.process.election.set_eligible(false);
    world.sim.advance(2 * TTL);
    assert!(matches!(leader.process.election.health(), Health::Leading { .. }));

    world.sim.advance(TTL);
    assert!(term.is_valid());
    assert_eq!(world.within(TTL, term.lost()), Some(LostReason::Stalled));
}

#[test]
fn token_must_send_heartbeats() {
    let world = World::new(3);
    let (_leader, term, _token) =
        lead(&world, |election| election.heartbeat_timeout(TTL), |_| async { Ok(()) });

    for _ in 0..20 {
        world.sim.advance(SECOND);
        term.heartbeat();
    }
    assert!(term.is_valid());
    assert_eq!(world.within(2 * TTL, term.lost()), Some(LostReason::Stalled));
}

#[test]
fn hook_or_token_keeps_the_keys_for_the_drift_allowance() {
    for has_hook in [true, false] {
        let world = World::new(3);
        let mut election = world.process().election.heartbeat_timeout(SECOND);
        if has_hook {
            election = election.on_overrun(|_| ());
        }
        let leadership = world.sim.block_on(election.campaign()).unwrap();
        let _token = if has_hook { None } else { leadership.working() };

        world.sim.block_on(leadership.lost());
        world.sim.advance(TTL / 100);
        assert_eq!(world.holders(NAME), 3);
    }
}

#[test]
fn default_grace_cancels_the_future_but_does_not_limit_its_token() {
    let requests: [fn(&Election); 2] = [Election::retire, |election| election.set_eligible(false)];

    for step_down in requests {
        let world = World::new(3);
        let (leader, term, token) = lead(&world, |election| election, |_| pending());

        step_down(&leader.process.election);
        world.sim.advance(5 * TTL);
        world.within(SECOND, term.extend()).unwrap();

        drop(token);
        assert_eq!(term.state(), LockState::Released);
    }
}

/// A worker pool takes its next token before the last one is dropped.
#[test]
fn default_grace_ends_a_chain_of_tokens() {
    let works: [fn(Term) -> _; 2] = [|_| pending().boxed(), |_| async { Ok(()) }.boxed()];

    for work in works {
        let world = World::new(3);
        let (leader, term, _token) = lead(&world, |election| election, work);
        world.sim.advance(TTL);

        leader.process.election.retire();
        world.sim.advance(SECOND - 10 * MS);
        assert!(term.working().is_some());

        world.sim.advance(20 * MS);
        assert!(term.working().is_none());
        assert!(term.is_valid());
    }
}

#[test]
fn shutdown_keeps_a_leader_with_a_token_valid_and_healthy() {
    let world = World::new(3);
    let (leader, term, token) = lead(&world, |election| election, |_| pending());
    let job = world.sim.sleep(5 * TTL).map(|()| {
        assert!(matches!(leader.process.election.health(), Health::Leading { .. }));
        drop(token);
    });

    let (report, ()) = world.sim.block_on(join(leader.process.locks.shutdown(6 * TTL), job));
    assert_eq!((report.open_guards, report.unprotected_work), (0, 0));
    assert_eq!(term.state(), LockState::Released);
}

#[test]
fn timeout_of_a_shutdown_ends_the_renewal_and_is_reported() {
    let world = World::new(3);
    let (leader, term, _token) = lead(&world, |election| election, |_| pending());

    let report = world.sim.block_on(leader.process.locks.shutdown(3 * TTL));
    assert_eq!((report.open_guards, report.unprotected_work), (1, 1));
    assert!(matches!(leader.process.election.health(), Health::Stalled { .. }));
    assert!(matches!(world.within(MS, term.extend()), Err(ExtendError::Lost(LostReason::Stalled))));
    assert!(world.within(TTL, term.lost()).is_some());
}

#[test]
fn shutdown_reports_a_token_that_ended_after_its_leadership() {
    let world = World::new(3);
    let (leader, _term, token) = lead(&world, |election| election.grace(SECOND), |_| pending());
    let job = world.sim.sleep(2 * TTL).map(|()| drop(token));

    let (report, ()) = world.sim.block_on(join(leader.process.locks.shutdown(6 * TTL), job));
    assert_eq!((report.open_guards, report.unprotected_work), (0, 1));
}

#[test]
fn forgotten_token_is_unhealthy_after_a_ttl() {
    let world = World::new(3);
    let process = world.process();
    let leadership = world.campaign(&process);
    let token = leadership.working();
    world.sim.advance(3 * TTL);

    drop(leadership);
    world.sim.advance(TTL - MS);
    assert!(process.election.health().is_ok());
    assert_eq!(process.election.why_cannot_win(), None);

    // A shutdown that was cancelled no longer waits for the token.
    assert!(process.locks.shutdown(10 * TTL).now_or_never().is_none());
    world.sim.advance(2 * MS);
    assert_eq!(process.election.health(), Health::Stalled { since: MS });
    assert!(process.election.why_cannot_win().unwrap().contains("work token"));

    drop(token);
    assert_eq!(process.election.health(), Health::Standby);
}

#[test]
fn every_end_of_the_work_asks_its_token_to_stop() {
    for end in ["returns", "fails", "panics", "is cancelled"] {
        let world = World::new(3);
        let process = world.process();
        let (sender, terms) = channel();
        let env = process.env.clone();
        let running = process.election.keep_running(move |term| {
            sender.send((term.working(), term)).unwrap();
            env.sleep_until(env.now() + SECOND).then(move |()| async move {
                match end {
                    "returns" => Ok(()),
                    "fails" => Err("the database is down"),
                    "panics" => panic!("a bug in the work"),
                    _ => pending().await,
                }
            })
        });
        let (running, cancel) = futures::future::abortable(running);
        process.env.spawn(AssertUnwindSafe(running).catch_unwind().map(drop).boxed());
        world.sim.advance(100 * MS);

        let (_token, term) = terms.try_recv().unwrap();
        assert_eq!(term.stop_requested().now_or_never(), None);
        if end == "is cancelled" {
            cancel.abort();
        }

        assert_eq!(world.within(SECOND, term.stop_requested()), StopReason::Resigned, "the work {end}");
        assert!(term.is_valid());
    }
}
