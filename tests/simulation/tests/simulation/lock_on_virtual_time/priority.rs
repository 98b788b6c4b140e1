//! The order among candidates with priorities.

use std::cell::RefCell;
use std::ops::ControlFlow;

use futures::future::{join, join_all};
use redlock::node::QueuePlace;
use redlock::{Election, Leadership};

use crate::world::{Client, HOUR, MS, SECOND, World};

fn candidate(client: &Client, priority: u64) -> Election {
    client.locks.election("a").priority(priority)
}

/// Lets the candidates arrive 10 ms apart. Calls `meanwhile`, and resigns 3 s later. Returns the
/// order of the leaders.
fn leaders(
    world: &World,
    leader: Leadership,
    candidates: &[Election],
    meanwhile: impl FnOnce(),
) -> Vec<usize> {
    let order = RefCell::new(Vec::new());
    let turn = async |(index, candidate): (usize, &Election)| {
        world.sim.sleep(index as u32 * 10 * MS).await;
        let _leadership = candidate.campaign().await.unwrap();
        order.borrow_mut().push(index);
        world.sim.sleep(MS).await;
    };
    let resign = async {
        world.sim.sleep(candidates.len() as u32 * 10 * MS).await;
        meanwhile();
        world.sim.sleep(3 * SECOND).await;
        assert!(leader.is_valid() && order.borrow().is_empty(), "a leader is never deposed");
        drop(leader);
    };
    world.within(HOUR, join(join_all(candidates.iter().enumerate().map(turn)), resign));
    order.into_inner()
}

fn lead(world: &World, client: &Client) -> Leadership {
    world.within(SECOND, candidate(client, 0).campaign()).unwrap()
}

#[test]
fn order_survives_the_restart_of_a_node() {
    let world = World::new(3);
    let candidates = [0, 2, 1, u64::MAX, 2, 0].map(|priority| candidate(&world.client(), priority));
    let restart = || world.nodes[0].crash_losing_memory();
    assert_eq!(leaders(&world, lead(&world, &world.client()), &candidates, restart), [3, 1, 4, 2, 0, 5]);
}

#[test]
fn priority_counts_within_the_leaders_process() {
    let world = World::new(3);
    let (here, there) = (world.client(), world.client());
    let candidates = [(&here, 0), (&there, 2), (&here, 1), (&here, 3), (&here, 3), (&here, 0)];
    let candidates = candidates.map(|(client, priority)| candidate(client, priority));
    assert_eq!(leaders(&world, lead(&world, &here), &candidates, || ()), [3, 4, 1, 2, 0, 5]);
}

#[test]
fn priority_enters_a_full_queue() {
    let world = World::new(3);
    let last = QueuePlace::MAX_ENTRIES + 5;
    let candidates: Vec<_> =
        (0..=last).map(|index| candidate(&world.client(), u64::from(index == last))).collect();
    let order = leaders(&world, lead(&world, &world.client()), &candidates, || ());
    assert_eq!((&order[..3], order.len()), (&[last, 0, 1][..], last + 1));
}

/// Lets one candidate with a priority and two without one stand again and again. Each records its
/// index at the start of a term. The first must lead between the terms of the others.
fn assert_keeps_priority(stand: impl AsyncFn(&World, &Election, u32, &RefCell<Vec<u32>>)) {
    let (world, order) = (World::new(3), RefCell::new(Vec::new()));
    let candidates = [9, 0, 0].map(|priority| candidate(&world.client(), priority));
    let arrive = async |(index, election): (u32, &Election)| {
        world.sim.sleep(index * 10 * MS).await;
        stand(&world, election, index, &order).await;
    };
    world.within(HOUR, join_all((0..).zip(&candidates).map(arrive)));
    assert_eq!(order.borrow()[..4], [0, 1, 0, 2]);
}

#[test]
fn resigned_leader_lets_the_next_one_lead_and_keeps_its_priority() {
    assert_keeps_priority(async |world, election, index, order| {
        let work = |_| async move {
            order.borrow_mut().push(index);
            world.sim.sleep(SECOND).await;
            if order.borrow().len() < 4 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        election.run(work).await.unwrap();
    });
}

#[test]
fn leader_that_resigns_or_steps_down_keeps_its_priority() {
    for resigns in [true, false] {
        assert_keeps_priority(async |world, election, index, order| {
            while order.borrow().len() < 4 {
                let mut leadership = election.campaign().await.unwrap();
                order.borrow_mut().push(index);
                world.sim.sleep(SECOND).await;
                if resigns {
                    leadership.resign().await.unwrap()
                } else {
                    election.set_eligible(false)
                }
                drop(leadership);
                world.sim.sleep(100 * MS).await;
                election.set_eligible(true);
            }
        });
    }
}

#[test]
fn priority_has_no_effect_without_the_queue() {
    let world = World::new(3);
    let client = world.client_with(|builder| builder.wait_queue(false));
    let candidates = [0, 1, 2].map(|priority| candidate(&client, priority));
    assert_eq!(candidates.each_ref().map(|one| one.why_priority_is_ignored().is_some()), [false, true, true]);
    assert_eq!(leaders(&world, lead(&world, &client), &candidates, || ()), [0, 1, 2]);
    let blocking = client.locks.election("a").blocking().priority(1);
    assert!(blocking.as_async().why_priority_is_ignored().is_some());
}
