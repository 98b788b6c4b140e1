//! Renewals beside a node that reports its lost connection.

use std::future::pending;
use std::sync::Arc;

use redlock::Locks;
use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Effect, Node, NodeErrorKind, NodeFuture};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::virtual_env::VirtualEnv;

use crate::world::{MS, SECOND};

/// A node that counts as disconnected whenever a request has failed.
#[derive(Debug)]
struct Reconnecting(Arc<dyn Node>);

impl NodeWrapper for Reconnecting {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        Some(Box::pin(pending()))
    }
}

/// The pause between two renewals is 1 s at this TTL.
#[test]
fn lock_survives_a_reconnect_within_its_last_pause() {
    for seed in 0..10 {
        let sim = VirtualEnv::new(seed);
        let link = FaultyNode::new(MemoryNode::new("node", sim.env()), sim.env());
        let node = Arc::new(Reconnecting(link.clone()));
        let locks =
            sim.block_on(Locks::builder().env(sim.env()).node(node).ttl(12 * SECOND).build()).unwrap();
        let guard = sim.block_on(locks.lock("a").acquire()).unwrap();

        link.set(Fault::fail(NodeErrorKind::Unreachable, Effect::None));
        sim.advance(guard.remaining() - 300 * MS);
        let attempts = link.log().iter().filter(|event| event.op == Op::Extend).count();
        assert!(attempts <= 13, "seed {seed}: {attempts}");

        link.set(Fault::none());
        sim.advance(SECOND);
        assert!(guard.is_valid(), "seed {seed}");
    }
}
