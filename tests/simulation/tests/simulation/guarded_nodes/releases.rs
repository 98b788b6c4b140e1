//! The result of `run` if keys vanish between the last renewal and the release.

use redlock::testing::faulty::{Fault, Op};
use redlock::{Held, LostReason, RunError};

use super::fixture::{NAME, TTL};
use crate::world::{Client, World, millis};

/// Causes a fault during work under a lock, a reader's lock and a permit, and returns the results.
fn results(prepare: impl Fn(&Client), fault: impl Fn(&World, &Client, &Held)) -> [Result<(), RunError>; 3] {
    [0, 1, 2].map(|kind| {
        let (world, client) = World::initialised(3);
        prepare(&client);

        let work = async |held| {
            world.sim.sleep(millis(10)).await;
            fault(&world, &client, &held);
        };
        let lock = client.locks.lock(NAME);
        match kind {
            0 => world.sim.block_on(lock.run(work)),
            1 => world.sim.block_on(lock.shared().run(work)),
            _ => world.sim.block_on(client.locks.semaphore(NAME, 2).run(|held, _| work(held))),
        }
    })
}

/// Keeps the lock off the third node, which stays reachable.
fn on_two_nodes(client: &Client) {
    client.links[2].set_for(Op::Acquire, Fault::refuse());
}

#[test]
fn run_reports_deleted_keys_that_its_quorum_needed() {
    let all = results(|_| (), |world, _, held| world.nodes.iter().for_each(|node| node.evict(held.name())));
    let one = results(on_two_nodes, |world, _, held| world.nodes[1].evict(held.name()));

    for result in all.into_iter().chain(one) {
        assert!(matches!(result, Err(RunError::Lost(LostReason::Missing))), "{result:?}");
    }
}

#[test]
fn run_succeeds_if_a_node_of_a_bare_quorum_restarts() {
    let results = results(on_two_nodes, |world, _, _| world.nodes[1].crash_losing_memory());
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[test]
fn run_succeeds_if_its_release_is_not_confirmed() {
    let results = results(
        |_| (),
        |world, client, held| {
            world.nodes.iter().for_each(|node| node.evict(held.name()));
            client.links.iter().for_each(|link| link.set_for(Op::Release, Fault::delay(TTL * 2, millis(0))));
        },
    );
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}
