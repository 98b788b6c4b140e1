//! Nodes that lose all their data.

use std::time::Duration;

use redlock::ObstacleKind;
use redlock::testing::faulty::{Fault, Op};

use super::fixture::TTL;
use crate::world::{World, millis};

#[test]
fn quarantined_node_reports_its_remaining_wait() {
    let (world, client) = World::initialised(3);
    client.cut(2);
    world.nodes[0].crash_losing_memory();
    // The wait counts down to the end of the quarantine, and then to the latest admission. Writing
    // the new marker takes a moment.
    for expected in [6.0, 2.0, 8.0, 4.0] {
        world.sim.advance(TTL * 2 / 5);
        let refused = world.try_acquire(&client).unwrap_err();
        let wait = refused.readiness().unwrap().obstacles.into_iter().find_map(|node| match node.kind {
            ObstacleKind::Quarantined { left: Duration::ZERO, alone } => alone,
            ObstacleKind::Quarantined { left, .. } => Some(left),
            _ => None,
        });
        let left = wait.unwrap_or_else(|| panic!("{refused}")).as_secs_f64();
        assert!((expected..expected + 1.9).contains(&left), "{expected}: {refused}");
    }
}

#[test]
fn a_clock_that_is_set_ahead_does_not_end_a_quarantine() {
    let (world, _client) = World::initialised(3);
    world.nodes[0].crash_losing_memory();
    world.sim.advance(millis(3_000));
    world.nodes[0].step_clock(15_000_000);
    world.sim.advance(TTL - millis(500));
    assert!(!world.is_admitted(0));
    world.sim.advance(TTL);
    assert!(world.is_admitted(0));
}

/// A round with a vote from before the data loss can store its token on the other nodes until the
/// quarantine ends.
#[test]
fn floor_is_read_after_the_quarantine_ends() {
    for late in (20..480).step_by(20) {
        let (world, client) = World::initialised(3);
        for link in &client.links {
            link.set_for(Op::Probe, Fault::delay(millis(0), millis(late)));
        }
        world.nodes[0].crash_losing_memory();
        world.sim.advance(TTL * 2);
        assert!(world.is_admitted(0));
        let marks = client.links[0].log().into_iter().filter(|event| event.op == Op::Mark);
        let marks: Vec<_> = marks.map(|event| event.at).collect();
        let [.., made, admitted] = marks[..] else { panic!("{marks:?}") };
        for link in &client.links[1..] {
            let asked = link.log().into_iter().filter(|event| event.op == Op::Probe && event.at < admitted);
            let asked = asked.map(|event| event.at).max().unwrap();
            assert!(asked >= made.saturating_add(TTL), "{late} ms: asked before the quarantine was over");
        }
    }
}

#[test]
fn every_fleet_size_and_quorum_recovers_from_a_restart() {
    for (nodes, quorum) in [(1, 1), (2, 2), (4, 3), (5, 4)] {
        let world = World::fresh(nodes);
        let client = world.start(world.equal_links(0), |builder| builder.quorum(quorum).init());
        let token = || world.wait_for_lock(&client, 7 * TTL).unwrap().fencing_token();
        let before = token();

        // The quorum now needs the restarted node.
        world.nodes[0].crash_losing_memory();
        (quorum..nodes).for_each(|node| client.cut(node));
        assert!(token() > before, "{quorum} of {nodes}");
    }
}
