//! Repeated and simultaneous calls of `init`.

use std::time::Duration;

use futures::future::join_all;
use redlock::testing::faulty::Op;

use crate::world::World;

#[test]
#[ignore = "second tier: needs much CPU time"]
fn simultaneous_calls_agree_on_one_fleet_at_any_distances() {
    for case in 0..60_u64 {
        let count = [1, 3, 5][(case % 3) as usize];
        let world = match case % 2 {
            0 => World::fresh(count),
            _ => World::with_max_ttl(count, Duration::from_secs(20)),
        };
        let client = |index: usize| {
            let delays: Vec<_> = (0..count).map(|_| world.sim.random() % (case + 1)).collect();
            let mut links = world.links(&delays);
            links.rotate_left(index % count);
            let builder = world.builder(&links);
            async move { builder.init().await.unwrap().lock(index.to_string()).try_acquire().await.unwrap() }
        };
        assert!(world.sim.block_on(join_all((0..8).map(client))).iter().all(Option::is_some), "{case}");
        let config = |node| world.marker(node).unwrap().node_set;
        assert!((0..count).all(|node| world.is_admitted(node) && config(node) == config(0)), "{case}");
    }
}

#[test]
fn a_repeated_call_writes_only_to_nodes_that_need_it() {
    let world = World::with_max_ttl(3, Duration::from_secs(30));
    world.nodes[0].crash_losing_memory();
    let links = world.links(&[1; 3]);
    world.sim.block_on(world.builder(&links).init()).unwrap();
    let is_marked = |node: usize| links[node].log().iter().any(|event| event.op == Op::Mark);
    assert_eq!([0, 1, 2].map(is_marked), [true, false, false]);
    assert!(world.is_admitted(0));
}
