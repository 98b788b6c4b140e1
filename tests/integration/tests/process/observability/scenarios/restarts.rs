//! Nodes that are new, restart or lose their data.

use std::sync::Arc;

use futures::executor::block_on;
use redlock::Locks;
use redlock::node::{Effect, Node, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock_testkit::support::{self, eventually};

use super::{MAX_TTL, Simulated, Stage, faulty, fleet, guarded};

/// One node of three is killed, and tried again several times, before it is back.
pub(super) fn a_node_goes_and_comes_back(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let server = fleet.server(0);
    let node = server.address();
    server.kill();
    eventually("several attempts have failed", || {
        // Using a lock meanwhile must add no log lines.
        drop(block_on(locks.lock(stage.name("without one")).try_acquire()).unwrap());
        stage.said("connection attempt failed", "node", &node) >= 3
    });
    assert_eq!(stage.recorder.value("redlock_connections", &[("node", &node)]), 0.0);
    server.restart().unwrap();
    eventually("it is up again", || stage.said("node is up again", "node", &node) == 1);
    eventually("it is counted again", || {
        stage.recorder.value("redlock_connections", &[("node", &node)]) == 1.0
    });
    assert!(!stage.only("node is down", "node", &node).field("reason").is_empty());
    assert_eq!(stage.said("node is up again", "node", &node), 1);
}

/// The nodes of a new fleet have one quarantine.
pub(super) fn a_new_fleet(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.build(guarded(&fleet));
    assert!(block_on(locks.lock(stage.name("new")).try_acquire()).is_err(), "in quarantine");
    drop(block_on(locks.lock(stage.name("new")).acquire()).unwrap());
    for server in &fleet {
        let node = server.address();
        eventually("it is admitted", || stage.said("node is out of quarantine", "node", &node) > 0);
        let quarantined =
            stage.only("node is in quarantine because it is new, restarted or flushed", "node", &node);
        assert!(quarantined.field("lasts").contains("ms"), "{quarantined:?}");
        assert!(quarantined.field("advice").contains("`redlock init` skips"), "{quarantined:?}");
        stage.only("node is out of quarantine", "node", &node);
        for metric in ["redlock_quarantines_total", "redlock_admissions_total"] {
            assert_eq!(stage.recorder.value(metric, &[("node", &node)]), 1.0, "{metric}");
        }
    }
}

/// A node is down for a while, returns without its data, and gets the lock restored.
pub(super) fn node_loses_data(stage: &Stage) {
    let node = "memory-emptied";
    let world = Simulated::with_nodes(&[node, "memory-2", "memory-3"]);
    let locks = world.client(stage);
    let _guard = world.run(locks.lock(stage.name("restored")).acquire()).unwrap();

    world.links[0].set(Fault::refuse());
    world.sim.advance(locks.max_ttl());
    assert_ne!(stage.said("node probe failed", "node", node), 0);

    world.stores[0].crash_losing_memory();
    world.links[0].set(Fault::none());
    world.sim.advance(3 * locks.max_ttl());
    assert!(stage.recorder.value("redlock_restores_total", &[("node", node)]) > 0.0);
    assert_eq!(stage.recorder.value("redlock_admissions_total", &[("node", node)]), 1.0);
}

/// One node is dead, and another one loses its data.
pub(super) fn node_loses_data_while_another_is_down(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(guarded(&fleet));
    fleet.server(0).kill();
    fleet.server(1).kill();
    fleet.server(1).restart().unwrap();
    drop(block_on(locks.lock(stage.name("left")).wait_at_most(support::LIMIT).acquire()).unwrap());
    let (node, text) =
        (fleet.server(1).address(), "node is out of quarantine while other nodes are unreachable");
    eventually("it is told", || stage.said(text, "node", &node) > 0);
    fleet.server(0).restart().unwrap();
    let dead = fleet.server(0).address();
    eventually("the dead one is back", || stage.said("node is out of quarantine", "node", &dead) > 0);
    stage.only(text, "node", &node);
}

/// A node loses its data while the lists of period records time out.
pub(super) fn period_records_cannot_be_copied(stage: &Stage) {
    let fleet = fleet(3);
    let mut builder =
        Locks::builder().ttl(MAX_TTL).max_ttl(MAX_TTL).connect_timeout(support::CONNECT_TIMEOUT);
    for server in &fleet {
        let node = faulty(server, true);
        node.set_for(Op::Inspect, Fault::fail(NodeErrorKind::Timeout, Effect::None));
        builder = builder.node(node);
    }
    let _locks = stage.init(builder);

    let emptied = fleet.server(0);
    emptied.restart().unwrap();

    eventually("the failed copy is reported", || {
        stage.lines().iter().any(|line| {
            line.text == "period records were not copied to a restarted node"
                && line.field("reason").contains(&emptied.address())
        })
    });
}

/// A node refuses to have its marker changed.
pub(super) fn a_marker_cannot_be_changed(stage: &Stage) {
    let fleet = fleet(1);
    let faulty = faulty(fleet.server(0), true);
    faulty.set_for(Op::Mark, Fault::fail(NodeErrorKind::Denied, Effect::None));
    let builder = Locks::builder().node(Arc::clone(&faulty) as Arc<dyn Node>).ttl(MAX_TTL).max_ttl(MAX_TTL);
    let _locks = stage.build(builder);
    let said = || stage.said("marker of node was not changed", "node", faulty.address());
    eventually("it was tried", || said() > 0);
}
