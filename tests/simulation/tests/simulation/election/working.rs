//! Work tokens of leaders.

use std::future::pending;
use std::sync::mpsc::{Receiver, channel};

use futures::FutureExt as _;
use redlock::env::Env as _;
use redlock::{Election, ExtendError, Health, LeadershipState, LostReason, StopReason, Term, Working};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

/// A leader whose work passes a token to the test, as it would to a thread.
struct Leader {
    process: Process,
    terms: Receiver<(Term, Working)>,
    overruns: Receiver<LostReason>,
}

fn lead<W>(world: &World, settings: fn(Election) -> Election, work: fn(Term) -> W) -> (Leader, Term, Working)
where
    W: Future<Output = Result<(), &'static str>> + Send + 'static,
{
    let (report, overruns) = channel();
    let with_hook =
        |election| settings(election).on_overrun(move |overrun| report.send(overrun.reason).unwrap());
    let process = world.process_with(|builder| builder, with_hook);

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
    assert_eq!(leader.overruns.try_recv(), Ok(LostReason::Expired));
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
    let (leader, term, _token) = lead(&world, |election| election, |_| pending());

    leader.process.election.retire();
    world.sim.advance(SECOND + 10 * MS);
    let end = term.valid_until();
    assert!(term.working().is_none());
    assert!(matches!(world.within(MS, term.verify()), Err(ExtendError::Lost(LostReason::Stalled))));

    let _next = world.campaign(&world.process());
    assert!((end + TTL / 100..end + SECOND).contains(&world.sim.now()));
    assert_eq!(leader.overruns.try_recv(), Ok(LostReason::Stalled));
    assert_eq!(world.sim.block_on(leader.process.locks.shutdown(TTL)).open_guards, 1);
}

#[test]
fn token_that_ends_within_the_validity_resigns() {
    let world = World::new(3);
    let (leader, term, token) = lead(&world, |election| election, |_| pending());

    leader.process.election.retire();
    world.sim.advance(2 * SECOND);
    drop(token);
    world.sim.advance(10 * MS);

    assert_eq!(term.state(), LeadershipState::Resigned);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn token_of_failed_work_is_renewed_until_the_grace_has_passed() {
    let world = World::new(3);
    let (leader, term, _token) =
        lead(&world, |election| election.grace(3 * TTL), |_| async { Err("failed") });

    world.sim.advance(10 * TTL);
    assert_eq!(term.stop_requested().now_or_never(), Some(StopReason::Resigned));
    assert!(matches!(leader.process.election.health(), Health::Leading { .. }));

    leader.process.election.set_eligible(false);
    world.sim.advance(3 * TTL);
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
