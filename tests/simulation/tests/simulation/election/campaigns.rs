//! Campaigns and their results.

use futures::FutureExt as _;
use futures::future::join;
use redlock::testing::faulty::{Fault, Op};
use redlock::{
    AcquireError, CampaignError, ExtendError, Health, LockState, LostReason, ProclaimError, ReleaseError,
    StopReason,
};

use super::fixture::{NAME, TTL};
use crate::world::{MS, SECOND, World, begin};

#[test]
fn waiting_candidate_leads_right_after_the_release() {
    let world = World::new(5);
    let (process, other) = (world.process(), world.process());
    let second = process.locks.election(NAME);
    assert_ne!(process.election.candidate(), second.candidate());

    // The predecessor is an ordinary lock of the same process, and then a leadership. A local
    // handoff would leave the predecessor's name on the nodes.
    let guard = world.sim.block_on(process.locks.lock(NAME).acquire()).unwrap();
    let mut release = guard.release().boxed();

    for next in [&process.election, &second, &other.election] {
        let release_later = world.sim.sleep(SECOND).then(|()| release);
        let (leadership, released) = world.within(SECOND + 20 * MS, join(next.campaign(), release_later));
        released.unwrap();

        let mut leadership = leadership.unwrap();
        let leader = world.sim.block_on(other.election.leader()).unwrap().unwrap();
        assert_eq!((&leader.candidate, leader.epoch), (next.candidate(), leadership.epoch()));
        release = async move { leadership.resign().await }.boxed();
    }
}

#[test]
fn leader_with_hung_nodes_is_stopped_in_time() {
    let world = World::new(5);
    let process = world.process();
    let leadership = world.campaign(&process);
    process.links.iter().take(3).for_each(|link| link.hang());
    let suspect = world.sim.block_on(leadership.state_changed_from(LockState::Held));
    assert!(matches!(suspect, LockState::Suspect { .. }), "{suspect:?}");
    assert_eq!(world.sim.block_on(leadership.stop_requested()), StopReason::AtRisk);
    let left = leadership.remaining();
    assert!(left <= TTL / 4 && left > TTL / 5, "{left:?}");
    assert!(process.election.health().is_ok(), "the nodes are no fault of this process");
    process.links.iter().take(3).for_each(|link| link.resume());
    world.sim.block_on(leadership.extend()).unwrap();
    assert_eq!(leadership.state(), LockState::Held);
}

#[test]
fn lost_term_cannot_be_resigned() {
    let world = World::new(5);
    let process = world.process();
    let mut leadership = world.campaign(&process);
    let term = leadership.term();
    process.cut_off();
    assert_eq!(world.sim.block_on(term.lost()), Some(LostReason::Expired));
    assert!(world.sim.now() <= term.valid_until() && term.remaining().is_zero());
    assert_eq!(term.state(), LockState::Lost(LostReason::Expired));
    assert!(matches!(world.sim.block_on(term.extend()), Err(ExtendError::Lost(_))));

    world.sim.advance(SECOND);
    assert!(matches!(process.election.health(), Health::Overdue { .. }));
    for _ in 0..2 {
        let refused = world.sim.block_on(leadership.resign()).unwrap_err();
        assert!(matches!(refused, ReleaseError::NotHeld { .. }), "{refused}");
        assert_eq!(process.election.health(), Health::Standby);
    }
}

#[test]
fn unconfirmed_resignation_can_be_retried() {
    let world = World::new(5);
    let process = world.process();
    let mut leadership = world.campaign(&process);
    world.sim.advance(MS * 10);
    process.cut_off();
    let refused = world.sim.block_on(leadership.resign()).unwrap_err();
    assert!(matches!(refused, ReleaseError::Unconfirmed { .. }), "{refused}");
    assert_eq!(leadership.state(), LockState::Released);
    assert_eq!(process.election.health(), Health::Standby);
    process.reconnect();
    world.sim.block_on(leadership.resign()).unwrap();
    assert_eq!(world.holders(NAME), 0);
    world.sim.block_on(leadership.resign()).unwrap();
}

#[test]
fn ineligible_candidate_waits_and_ineligible_leader_is_notified() {
    let world = World::new(5);
    let (process, other) = (world.process(), world.process());
    let election = &process.election;

    // A candidate can also become ineligible while it waits.
    let mut theirs = world.campaign(&other);
    let mut campaign = begin(election.campaign());
    world.sim.advance(SECOND);

    election.set_eligible(false);
    assert!(!election.is_eligible());
    world.sim.block_on(theirs.resign()).unwrap();
    assert!(world.sim.block_on(election.try_campaign()).unwrap().is_none());
    assert!(world.run_for(10 * SECOND, &mut campaign).is_none());

    election.set_eligible(true);
    let leadership = world.sim.block_on(campaign).unwrap();
    election.clone().set_eligible(false);
    assert_eq!(world.sim.block_on(leadership.stop_requested()), StopReason::Ineligible);
    assert_eq!(leadership.state(), LockState::Held, "it is up to the leader to resign");

    election.retire();
    election.set_eligible(true);
    assert_eq!(world.sim.block_on(leadership.stop_requested()), StopReason::Retired);
    drop(leadership);
    assert!(matches!(world.sim.block_on(election.campaign()), Err(CampaignError::Retired)));
}

#[test]
fn invalid_election_settings_are_refused() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder.fencing(false), |election| election);
    assert!(matches!(world.sim.block_on(process.election.campaign()), Err(CampaignError::NoFencing)));
    world.sim.advance(TTL / 10);
    assert_eq!(world.holders(NAME), 0);

    let unnamed = world.process().locks.election("");
    assert!(matches!(world.sim.block_on(unnamed.campaign()), Err(CampaignError::Acquire(_))));
    assert!(world.sim.block_on(unnamed.leader()).is_err());
    assert!(unnamed.observe().is_err());

    let process = world.process_with(|it| it.max_ttl(2 * TTL), |election| election.ttl(3 * TTL));
    let refused = world.sim.block_on(process.election.campaign()).unwrap_err();
    assert!(matches!(refused, CampaignError::Acquire(AcquireError::TtlAboveMax { .. })), "{refused}");
}

#[test]
fn value_length_limit_is_exact() {
    let world = World::new(5);
    let process = world.process();
    let leadership = world.campaign(&process);
    let refused = world.sim.block_on(leadership.proclaim("x".repeat(513))).unwrap_err();
    assert!(matches!(refused, ProclaimError::TooLong { bytes: 513 }), "{refused}");
    let value = "é".repeat(256);
    world.sim.block_on(leadership.proclaim(&value)).unwrap();
    assert_eq!(world.sim.block_on(process.election.leader()).unwrap().unwrap().value, value);
}

#[test]
fn overdue_leader_and_stalled_renewal_are_unhealthy() {
    let world = World::new(5);
    let process = world.process();
    let health = || process.election.health();
    assert_eq!(health(), Health::Standby);
    let leadership = world.campaign(&process);
    for _ in 0..50 {
        world.sim.advance(TTL / 7);
        assert!(matches!(health(), Health::Leading { .. }));
    }
    // Pause all tasks of the process, including the renewal scheduler.
    process.env.pause_until(redlock::Instant::from_nanos(u64::MAX));
    world.sim.advance(leadership.remaining() - SECOND / 2);
    assert_eq!(leadership.state(), LockState::Held);
    assert!(matches!(health(), Health::RenewalWedged { .. }) && !health().is_ok(), "{:?}", health());
    process.env.resume();
    world.sim.advance(100 * MS);
    assert!(health().is_ok());

    process.cut_off();
    world.sim.block_on(leadership.lost());
    world.sim.advance(SECOND);
    assert!(matches!(health(), Health::Overdue { since } if since > SECOND / 2), "{:?}", health());
    assert!(!health().is_ok());
    drop(leadership);
    assert!(health().is_ok());
}

#[test]
fn only_a_leadership_kept_after_its_end_overruns() {
    let world = World::new(5);
    let (process, overruns) = world.watched_process(|election| election);

    // This leader resigns in time.
    let mut leadership = world.campaign(&process);
    process.cut_off();
    world.sim.block_on(leadership.stop_requested());
    let _ = world.sim.block_on(leadership.resign());
    world.sim.advance(2 * TTL);
    process.reconnect();
    assert!(overruns.try_recv().is_err());

    let leadership = world.campaign(&process);
    process.cut_off();
    world.sim.advance(2 * TTL);
    let (overrun, at) = overruns.try_recv().unwrap();
    assert_eq!((overrun.epoch, overrun.reason), (leadership.epoch(), LostReason::Expired));
    assert!(overruns.try_recv().is_err());
    // The callback runs at the end of the validity, before another candidate can lead.
    assert!(at.saturating_since(leadership.valid_until()) < MS, "{at:?}");
    drop(leadership);
    process.reconnect();

    // A sudden loss does not wait for the validity to end.
    let leadership = world.campaign(&process);
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    world.sim.block_on(leadership.lost());
    let lost = world.sim.now();
    world.sim.advance(SECOND / 2);
    let (overrun, at) = overruns.try_recv().unwrap();
    assert_eq!(overrun.reason, LostReason::Missing);
    assert!(at.saturating_since(lost) <= 100 * MS && at < leadership.valid_until());
}

#[test]
fn a_shutdown_during_the_announcement_fails_the_campaign() {
    let world = World::new(5);
    let process = world.process();
    let campaign = process.env.run(process.election.campaign());
    world.sim.advance(3 * MS);
    assert_eq!(world.sim.block_on(process.locks.shutdown(MS / 10)).open_guards, 1);
    let result = world.sim.block_on(campaign).unwrap();
    assert!(matches!(result, Err(CampaignError::Acquire(AcquireError::ShutDown))), "{result:?}");
    world.sim.advance(10 * MS);
    assert_eq!(world.holders(NAME), 0);
}

#[test]
fn win_that_is_never_returned_does_not_delay_the_next_leader() {
    let world = World::new(5);
    let process = world.process_with(|builder| builder.takeover_delay(TTL), |election| election);
    process.links.iter().for_each(|link| link.next(Op::Extend, Fault::drop_request()));

    // The announcement fails, which counts as an outage, and the candidate has retired meanwhile.
    let campaign = process.env.run(process.election.campaign());
    world.sim.advance(3 * MS);
    assert_eq!(world.holders(NAME), 5);
    process.election.retire();

    let result = world.sim.block_on(campaign).unwrap();
    assert!(matches!(result, Err(CampaignError::Retired)), "{result:?}");
    world.sim.advance(10 * MS);
    assert_eq!(world.holders(NAME), 0);
}
