//! After a term, `campaign` gives the other candidates their turn.

use std::ops::Range;
use std::time::Duration;

use redlock::{AcquireError, CampaignError, Instant};

use super::fixture::{NAME, Process, TTL};
use crate::world::{MS, SECOND, World};

/// The time that a campaign for a free election takes without a pause.
const CAMPAIGN: Duration = Duration::from_millis(10);

#[track_caller]
fn assert_leads_within(world: &World, process: &Process, since: Instant, range: Range<Duration>) {
    let mut leadership = world.within(3 * TTL, process.election.campaign()).unwrap();
    let waited = world.since(since);
    assert!(range.contains(&waited), "{waited:?}");

    world.within(SECOND, leadership.resign()).unwrap();
}

#[test]
fn only_a_campaign_right_after_a_clean_term_pauses() {
    let world = World::new(3);
    let process = world.process();
    assert_leads_within(&world, &process, world.sim.now(), Duration::ZERO..CAMPAIGN);

    for _ in 0..10 {
        assert_leads_within(&world, &process, world.sim.now(), 50 * MS..100 * MS + CAMPAIGN);
    }

    world.sim.advance(SECOND);
    assert_leads_within(&world, &process, world.sim.now(), Duration::ZERO..CAMPAIGN);
}

#[test]
fn pause_begins_when_the_keys_that_were_left_have_expired() {
    let world = World::new(3);
    let process = world.process();
    let leadership = world.campaign(&process);
    let valid_until = leadership.valid_until();

    // A candidate allows for slow clocks and late requests before it counts its keys as gone.
    leadership.let_expire();
    assert_leads_within(&world, &process, valid_until, 500 * MS..SECOND + 400 * MS);
}

#[test]
fn pause_begins_when_an_abandoned_step_is_over() {
    let world = World::new(3);
    let process = world.process();
    let leadership = world.campaign(&process);

    drop(leadership.step(2 * SECOND));
    drop(leadership);
    assert_leads_within(&world, &process, world.sim.now() + 2 * SECOND, 500 * MS..SECOND + 50 * MS);
}

#[test]
fn candidate_that_only_polls_leads_after_keys_were_left() {
    let world = World::new(3);
    let [process, other] =
        [(); 2].map(|()| world.process_with(|locks| locks.wait_queue(false), |election| election));
    let leadership = world.campaign(&process);
    let standby = other.env.run(other.election.campaign());

    leadership.let_expire();
    let _again = process.env.run(process.election.campaign());

    let leadership = world.within(TTL + SECOND, standby).unwrap().unwrap();
    assert!(leadership.is_valid());
}

#[test]
fn pause_takes_at_most_half_of_a_wait_limit() {
    let world = World::new(3);
    let process = world.process_with(|locks| locks, |election| election.wait_at_most(60 * MS));
    assert_leads_within(&world, &process, world.sim.now(), Duration::ZERO..CAMPAIGN);

    assert_leads_within(&world, &process, world.sim.now(), 30 * MS..30 * MS + CAMPAIGN);
}

#[test]
fn pause_counts_towards_the_wait_limit() {
    let world = World::new(3);
    let process = world.process_with(|locks| locks, |election| election.wait_at_most(SECOND));
    world.campaign(&process).let_expire();

    let began = world.sim.now();
    let error = world.within(TTL, process.election.campaign()).unwrap_err();
    assert!(matches!(error, CampaignError::Acquire(AcquireError::Busy { .. })), "{error:?}");
    assert!((SECOND - CAMPAIGN..SECOND + CAMPAIGN).contains(&world.since(began)), "{:?}", world.since(began));
    assert_eq!(world.holders(NAME), 3);
}
