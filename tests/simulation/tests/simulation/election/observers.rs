//! Queries for the leader, and observers.

use std::time::Duration;

use redlock::testing::faulty::{Fault, Op};
use redlock::{LeaderError, Leadership, Observation, Observer};

use super::fixture::{NAME, TTL};
use crate::world::{MS, SECOND, World};

fn next(world: &World, observer: &mut Observer) -> Observation {
    world.sim.block_on(observer.next())
}

/// Checks that the observer reports nothing for this time.
#[track_caller]
fn quiet(world: &World, observer: &mut Observer, time: Duration) {
    let seen = world.run_for(time, observer.next());
    assert!(seen.is_none(), "{seen:?}");
}

#[test]
fn observer_sees_leaders_values_and_vacancies() {
    let world = World::new(5);
    let (one, other, third) = (world.process(), world.process(), world.process());
    let mut observer = third.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::NoLeader));
    quiet(&world, &mut observer, 10 * SECOND);

    let mut leadership = world.campaign(&one);
    let Observation::Leader(seen) = next(&world, &mut observer) else { panic!("no leader") };
    assert_eq!((&seen.candidate, seen.epoch), (one.election.candidate(), leadership.epoch()));
    assert_eq!(seen.holder.pid, Some(std::process::id()));
    assert_eq!(world.sim.block_on(third.election.leader()).unwrap(), Some(seen.clone()));

    world.sim.block_on(leadership.proclaim("http://one")).unwrap();
    let Observation::Leader(seen) = next(&world, &mut observer) else { panic!("no leader") };
    assert_eq!((seen.value.as_str(), seen.epoch), ("http://one", leadership.epoch()));
    assert!(seen.to_string().ends_with("http://one"), "{seen}");
    quiet(&world, &mut observer, 10 * SECOND);

    world.sim.block_on(leadership.resign()).unwrap();
    let resigned = world.sim.now();
    assert!(matches!(next(&world, &mut observer), Observation::NoLeader));
    assert!(world.sim.now().saturating_since(resigned) < 50 * MS, "a node told");
    assert_eq!(world.sim.block_on(third.election.leader()).unwrap(), None);

    let second = world.campaign(&other);
    let Observation::Leader(seen) = next(&world, &mut observer) else { panic!("no leader") };
    assert_eq!((seen.epoch, seen.value.as_str()), (second.epoch(), ""));
}

#[test]
fn disconnected_observer_names_no_leader() {
    let world = World::new(5);
    let one = world.process();
    let other = world.process();
    let leadership = world.campaign(&one);
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::Leader(_)));
    other.links.iter().take(2).for_each(|link| link.set(Fault::drop_request()));
    quiet(&world, &mut observer, 10 * SECOND);

    other.cut_off();
    let Observation::Disconnected(said) = next(&world, &mut observer) else { panic!("connected") };
    assert!(said.to_string().contains("node-0"), "{said}");
    assert!(matches!(world.sim.block_on(other.election.leader()), Err(LeaderError::Disconnected(_))));
    quiet(&world, &mut observer, 10 * SECOND);

    other.reconnect();
    let Observation::Leader(seen) = next(&world, &mut observer) else { panic!("no leader") };
    assert_eq!(seen.epoch, leadership.epoch());
}

#[test]
fn plain_lock_holder_is_no_leader() {
    let world = World::new(5);
    let one = world.process();
    let other = world.process();
    let lock = one.locks.lock(NAME).description("leads me epoch rev");
    let _guard = world.sim.block_on(lock.acquire()).unwrap();
    assert_eq!(world.sim.block_on(other.election.leader()).unwrap(), None);
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::NoLeader));
}

#[test]
fn observer_does_not_await_an_irrelevant_hung_node() {
    let world = World::new(5);
    let patient = || world.process_with(|builder| builder.node_timeout(TTL), |election| election);
    let one = world.process();
    let other = patient();
    let mut leadership = world.campaign(&one);
    other.links.iter().take(2).for_each(|link| link.set(Fault::drop_request()));
    let since = world.sim.now();
    assert_eq!(world.sim.block_on(other.election.leader()).unwrap().unwrap().epoch, leadership.epoch());
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::Leader(_)));
    let view = world.sim.block_on(other.locks.look(NAME)).unwrap();
    assert!(view.holder().is_some_and(|holding| holding.votes == 3) && view.nodes[0].answer.is_err());
    world.sim.block_on(leadership.resign()).unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::NoLeader));
    assert_eq!(world.sim.block_on(other.election.leader()).unwrap(), None);
    // Each query takes one round trip, or a few if it overlaps a change.
    assert!(world.sim.now().saturating_since(since) < 150 * MS);
}

#[test]
fn proclaimed_value_never_reverts() {
    let world = World::new(5);
    let one = world.process();
    let other = world.process();
    let leadership = world.campaign(&one);
    world.sim.block_on(leadership.proclaim("first")).unwrap();
    world.sim.advance(10 * MS);

    // The second value reaches one node alone.
    one.links.iter().skip(1).for_each(|link| link.set(Fault::drop_request()));
    assert!(world.sim.block_on(leadership.proclaim("second")).is_err());
    let late = |node: usize| {
        other.reconnect();
        other.links[node].set(Fault::delay(20 * MS, 20 * MS));
    };

    late(4);
    let mut observer = other.election.observe().unwrap();
    while !matches!(next(&world, &mut observer), Observation::Leader(leader) if leader.value == "second") {}
    late(0);
    quiet(&world, &mut observer, SECOND);
    drop(leadership);
}

#[test]
fn description_of_a_term_keeps_the_leaders_record() {
    let world = World::new(3);
    let one = world.process();
    let other = world.process();
    let leadership = world.campaign(&one);
    world.sim.block_on(leadership.proclaim("http://one")).unwrap();

    // Work that knows nothing of elections gets only this view.
    let held = redlock::Held::clone(&leadership);
    world.sim.block_on(held.describe("importing")).unwrap();

    // The renewals store the same record.
    for pause in [Duration::ZERO, 2 * TTL] {
        world.sim.advance(pause);
        let leader = world.sim.block_on(other.election.leader()).unwrap().unwrap();
        assert_eq!((&leader.candidate, leader.epoch), (one.election.candidate(), leadership.epoch()));
        assert_eq!(leader.value, "http://one");
        assert!(leader.holder.text.contains(" for importing: "), "{leader:?}");
    }

    world.sim.block_on(leadership.proclaim("http://two")).unwrap();
    let leader = world.sim.block_on(other.election.leader()).unwrap().unwrap();
    assert_eq!(leader.value, "http://two");
    assert!(leader.holder.text.contains(" for importing: "), "{leader:?}");
}

#[test]
fn a_leader_whose_announcement_was_lost_is_reported_as_unknown() {
    let world = World::new(5);
    let one = world.process();
    let other = world.process();
    one.links.iter().for_each(|link| link.next(Op::Extend, Fault::refuse()));
    let leadership = world.campaign(&one);
    let error = world.sim.block_on(other.election.leader()).unwrap_err();
    assert!(error.to_string().contains("has not announced its epoch"), "{error}");
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::Disconnected(_)));
    // The next renewal repeats the announcement.
    let Observation::Leader(seen) = next(&world, &mut observer) else { panic!("no leader") };
    assert_eq!(seen.epoch, leadership.epoch());
}

/// Checks that the observer learns of a resignation without waiting for its next poll.
fn assert_is_notified(world: &World, observer: &mut Observer, mut leadership: Leadership) {
    world.sim.block_on(leadership.resign()).unwrap();
    assert!(matches!(world.within(20 * MS, observer.next()), Observation::NoLeader));
}

#[test]
fn observer_is_notified_after_each_node_has_lost_the_key_repeatedly() {
    let world = World::new(3);
    let leader = world.process();
    let leadership = world.campaign(&leader);
    let other = world.process_with(|builder| builder, |election| election.poll_interval(2 * SECOND));
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::Leader(_)));

    for node in world.nodes.iter().cycle().take(15) {
        node.flush();
        quiet(&world, &mut observer, 10 * SECOND);
        assert_eq!(world.holders(NAME), 3);
    }
    assert_is_notified(&world, &mut observer, leadership);
}

#[test]
fn slowest_node_is_watched_again_once_it_has_regained_the_key() {
    let world = World::new(3);
    let leader = world.process();
    let leadership = world.campaign(&leader);

    // Only the slowest node can notify, and no query waits for it.
    let other = world.process_with(|builder| builder, |election| election.poll_interval(5 * SECOND));
    other.links[0].set(Fault::delay(5 * MS, 5 * MS));
    for link in &other.links[1..] {
        link.set(Fault::delay(MS, MS));
        link.set_for(Op::Watch, Fault::refuse());
    }
    let mut observer = other.election.observe().unwrap();
    assert!(matches!(next(&world, &mut observer), Observation::Leader(_)));

    world.nodes[0].flush();
    quiet(&world, &mut observer, 30 * SECOND);
    assert_eq!(world.holders(NAME), 3);
    assert_is_notified(&world, &mut observer, leadership);
}

#[test]
fn node_that_keeps_lacking_the_key_causes_no_further_queries() {
    // With the longer delay, no query waits for that node's reply.
    for delay in [Duration::ZERO, 5 * MS] {
        let world = World::new(3);
        let leader = world.process();
        leader.links[0].set(Fault::drop_request());
        let leadership = world.campaign(&leader);

        let other = world.process();
        other.links[0].set(Fault::delay(delay, delay));
        let mut observer = other.election.observe().unwrap();
        assert!(matches!(next(&world, &mut observer), Observation::Leader(_)));
        quiet(&world, &mut observer, 5 * SECOND);

        // Polls are at least 250 ms apart.
        let queries = || other.links[1].log().iter().filter(|event| event.op == Op::Inspect).count();
        let before = queries();
        quiet(&world, &mut observer, 10 * SECOND);
        assert!(queries() - before <= 40, "{} queries", queries() - before);
        assert_is_notified(&world, &mut observer, leadership);
    }
}
