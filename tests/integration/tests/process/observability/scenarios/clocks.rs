//! Clocks that jump.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock::{LockState, Locks, LostReason};
use redlock_testkit::clock_shim;
use redlock_testkit::support::{LONG, NODE_TIMEOUT, eventually};

use super::{Stage, faulty, guarded, held_everywhere};

fn fleet_with_clocks() -> RedisFleet {
    RedisFleet::start_with(3, &RedisServer::options().clock_shim(clock_shim())).unwrap()
}

/// One of three clocks jumps forward by an hour.
pub(super) fn the_clock_of_a_node_jumps(stage: &Stage) {
    let fleet = fleet_with_clocks();
    let links: Vec<_> = fleet.iter().map(|server| faulty(server, true)).collect();
    let builder = Locks::builder().ttl(LONG).max_ttl(LONG).node_timeout(NODE_TIMEOUT);
    let locks = stage
        .init(links.iter().fold(builder, |builder, link| builder.node(Arc::clone(link) as Arc<dyn Node>)));
    let node = fleet.server(0).address();
    drop(held_everywhere(&locks, &fleet, &stage.name("clock")));
    // The node gets no quarantine, so it goes on granting.
    links[0].set_for(Op::Mark, Fault::refuse());
    fleet.server(0).step_clock(ClockStep::Forward(Duration::from_secs(3_600))).unwrap();
    eventually("its vote does not count", || {
        drop(block_on(locks.lock(stage.name("clock")).try_acquire()));
        stage.recorder.value("redlock_votes_total", &[("node", &node), ("vote", "clock")]) > 0.0
    });
    let moved = stage.only("clock of node has moved", "node", &node);
    assert!(moved.field("by").contains("ahead"), "{moved:?}");
    eventually("it is counted once", || {
        stage.recorder.value("redlock_clock_jumps_total", &[("node", &node)]) == 1.0
    });
}

/// All nodes' clocks jump together, which means that the client's clock has stopped.
pub(super) fn our_clock_jumps(stage: &Stage) {
    let fleet = fleet_with_clocks();
    let locks = stage.init(guarded(&fleet).ttl(LONG).max_ttl(LONG));
    let guard = held_everywhere(&locks, &fleet, &stage.name("own clock"));
    // The client must not read the clocks between two steps.
    fleet.iter().for_each(|server| server.pause().unwrap());
    fleet
        .iter()
        .for_each(|server| server.step_clock(ClockStep::Forward(Duration::from_secs(3_600))).unwrap());
    fleet.iter().for_each(|server| server.resume().unwrap());
    eventually("the lock is lost", || !guard.is_valid());
    assert_eq!(guard.state(), LockState::Lost(LostReason::ClockMoved));
}
