//! A shutdown waits for a reconnect, but not for a dead node.

use std::time::Duration;

use futures::future::join;
use redlock::testing::faulty::Fault;

use crate::world::{Client, MS, SECOND, World};

const TTL: Duration = Duration::from_secs(30);

/// Shuts down, while each of these nodes returns after its time.
fn shut_down(world: &World, client: &Client, returns: &[(usize, Duration)]) {
    let reconnect = async {
        for &(node, time) in returns {
            world.sim.sleep(time).await;
            client.links[node].set(Fault::delay(MS, MS));
        }
    };
    let shutdown = async { (client.locks.shutdown(TTL).await.unsettled, world.holders("a")) };
    assert_eq!(world.sim.block_on(join(shutdown, reconnect)).0, (0, 0), "{returns:?}");
}

#[test]
fn release_outlasts_a_reconnect() {
    for (distance, reconnect) in [(0, 100), (0, 380), (20, 300), (100, 1_400)] {
        let world = World::new(3);
        let client = world.distant_client(distance);
        let guard = world.acquire(&client, "a", TTL);
        world.sim.advance(SECOND);
        client.links[0].set(Fault::refuse());
        drop(guard);
        shut_down(&world, &client, &[(0, reconnect * MS)]);
    }
}

#[test]
fn release_waits_for_the_last_node_after_an_outage() {
    for outage in (2_500..3_000).step_by(100) {
        let world = World::new(3);
        let client = world.client();
        let guard = world.acquire(&client, "a", TTL);
        client.meets(&Fault::refuse());
        drop(guard);
        shut_down(&world, &client, &[(0, outage * MS), (1, Duration::ZERO), (2, 400 * MS)]);
    }
}

/// The client has sent no request about a lock to the dead node, only probes.
#[test]
fn long_dead_node_delays_no_shutdown() {
    for (dead_for, limit) in [(Duration::ZERO, 700 * MS), (9 * SECOND, 100 * MS)] {
        let world = World::fresh(3);
        let client = world.start(world.equal_links(0), |builder| builder.init());
        let guard = world.acquire(&client, "a", TTL);
        world.sim.advance(10 * MS);
        client.links[0].set(Fault::refuse());
        world.sim.advance(dead_for);
        drop(guard);
        assert_eq!(world.within(limit, client.locks.shutdown(TTL)).unsettled, 0);
    }
}
