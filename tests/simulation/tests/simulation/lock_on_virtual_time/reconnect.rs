//! Renewals beside nodes that lose their connections.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Effect, Node, NodeErrorKind, NodeFuture};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{LockGuard, LockState, Locks};

use crate::world::{MS, SECOND, World};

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
        // The link logs no request that it refuses.
        let counter = FaultyNode::new(link.clone(), sim.env());
        let node = Arc::new(Reconnecting(counter.clone()));
        let locks =
            sim.block_on(Locks::builder().env(sim.env()).node(node).ttl(12 * SECOND).build()).unwrap();
        let guard = sim.block_on(locks.lock("a").acquire()).unwrap();

        link.set(Fault::fail(NodeErrorKind::Unreachable, Effect::None));
        sim.advance(guard.remaining() - 300 * MS);
        let attempts = counter.log().iter().filter(|event| event.op == Op::Extend).count();
        assert!(attempts <= 13, "seed {seed}: {attempts}");

        link.set(Fault::none());
        sim.advance(SECOND);
        assert!(guard.is_valid(), "seed {seed}");
    }
}

#[test]
fn waiter_without_a_connected_quorum_seldom_asks_the_last_node() {
    let world = World::new(3);
    let links = world.equal_links(1);
    let mut builder = world.builder(&links[..1]);
    for link in &links[1..] {
        builder = builder.node(Arc::new(Reconnecting(link.clone())));
    }
    let locks = world.sim.block_on(builder.build()).unwrap();

    links[1..].iter().for_each(|link| link.set(Fault::refuse()));
    let error = world.sim.block_on(locks.lock("a").wait_at_most(10 * SECOND).acquire()).unwrap_err();
    let rounds = links[0].log().iter().filter(|event| event.op == Op::Acquire).count();
    assert!(error.is_unavailable() && rounds <= 7, "{rounds} rounds: {error}");
}

/// A client that holds locks with a TTL of 24 s, so retries are about 2 s apart. Its nodes report
/// no reconnect.
struct Holder {
    sim: VirtualEnv,
    links: Vec<Arc<FaultyNode>>,
    /// They log every request, also one that the link behind them refuses.
    counters: Vec<Arc<FaultyNode>>,
    guards: Vec<LockGuard>,
}

impl Holder {
    fn new(nodes: usize, names: usize) -> Self {
        let sim = VirtualEnv::new(1);
        let mut builder = Locks::builder().env(sim.env()).ttl(24 * SECOND);
        let mut links = Vec::new();
        let mut counters = Vec::new();
        for node in 0..nodes {
            let link = FaultyNode::new(MemoryNode::new(format!("node{node}"), sim.env()), sim.env());
            let counter = FaultyNode::new(link.clone(), sim.env());
            builder = builder.node(counter.clone());
            counters.push(counter);
            links.push(link);
        }

        let locks = sim.block_on(builder.build()).unwrap();
        let guards =
            (0..names).map(|name| sim.block_on(locks.lock(name.to_string()).acquire()).unwrap()).collect();
        Self { sim, links, counters, guards }
    }

    /// The number of such requests to the first node within this time.
    fn count(&self, op: Op, time: Duration) -> usize {
        let total = || self.counters[0].log().iter().filter(|event| event.op == op).count();
        let before = total();
        self.sim.advance(time);
        total() - before
    }

    fn healthy_locks(&self) -> usize {
        self.guards.iter().filter(|guard| guard.state() == LockState::Held).count()
    }
}

#[test]
fn all_locks_are_renewed_when_a_quorum_has_returned() {
    let holder = Holder::new(3, 600);
    holder.links.iter().for_each(|link| link.set(Fault::refuse()));
    holder.sim.advance(13 * SECOND);

    holder.links[0].set(Fault::delay(10 * MS, 10 * MS));
    holder.sim.advance(SECOND);
    assert_eq!(holder.healthy_locks(), 0);

    holder.links[1].set(Fault::delay(10 * MS, 10 * MS));
    holder.sim.advance(600 * MS);
    assert_eq!(holder.healthy_locks(), 600);
}

#[test]
fn locks_share_their_probes_and_leave_none_behind() {
    let holder = Holder::new(1, 100);
    holder.links[0].set(Fault::refuse());
    holder.sim.advance(10 * SECOND);

    let probes = holder.count(Op::Probe, 10 * SECOND);
    assert!((30..=50).contains(&probes), "{probes}");

    holder.sim.advance(5 * SECOND);
    assert!(holder.count(Op::Probe, 10 * SECOND) <= 10);
}

#[test]
fn flapping_node_at_most_doubles_the_retries() {
    let dead = Holder::new(1, 100);
    dead.links[0].set(Fault::refuse());
    let usual = dead.count(Op::Extend, 24 * SECOND);

    // Each probe gets through, and the connection is gone again before each renewal.
    let flapping = Holder::new(1, 100);
    flapping.links[0].set_for(Op::Extend, Fault::refuse());
    let retries = flapping.count(Op::Extend, 24 * SECOND);
    assert!(retries > usual && retries <= 2 * usual, "{retries} instead of {usual}");
}

#[test]
fn overloaded_nodes_beside_a_dead_one_get_no_early_retry() {
    let holder = Holder::new(3, 1);
    holder.links[0].set_for(Op::Extend, Fault::fail(NodeErrorKind::Overloaded, Effect::None));
    holder.links[1].set(Fault::refuse());

    let attempts = holder.count(Op::Extend, 24 * SECOND);
    assert!((8..=11).contains(&attempts), "{attempts}");
}
