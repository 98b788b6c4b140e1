//! The promised end of an outage, compared with the real one.

use std::time::Duration;

use super::fixture::TTL;
use crate::world::{World, millis};

/// The time that a running client takes to notice the end of a quarantine.
const MOMENT: Duration = Duration::from_millis(400);

#[test]
#[ignore = "second tier: needs much CPU time"]
fn retry_after_is_kept() {
    for nodes in [1, 2, 3, 4, 5] {
        let quorum = nodes / 2 + 1;
        for silent in 0..=nodes - quorum {
            for restarted in nodes - silent - quorum + 1..=nodes - silent {
                let (world, client) = World::initialised(nodes);
                (nodes - silent..nodes).for_each(|node| client.cut(node));
                for node in 0..restarted {
                    world.nodes[node].crash_losing_memory();
                    world.sim.advance(TTL / 7);
                }
                let error = world.try_acquire(&client).unwrap_err();
                let case = format!("{nodes} nodes, {silent} silent, {restarted} restarted: {error}");
                let wait = error.retry_after().unwrap_or_else(|| panic!("{case}"));
                world.sim.advance(wait - MOMENT);
                assert!(world.try_acquire(&client).is_err(), "too late: {case}");
                world.sim.advance(2 * MOMENT);
                assert!(world.try_acquire(&client).is_ok(), "too early: {case}");
            }
        }
    }
}

#[test]
fn founder_stops_advising_init_after_use() {
    let world = World::fresh(3);
    let client = world.member();
    world.sim.advance(millis(100));
    let advises_init = || world.try_acquire(&client).unwrap_err().to_string().contains("redlock init");
    assert!(advises_init());
    world.sim.advance(2 * TTL);
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    assert!(!advises_init());
    world.sim.advance(TTL / 2);
    assert!(!advises_init());
}
