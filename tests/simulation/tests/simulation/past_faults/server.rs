//! A server with the faults that a link cannot have.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Examination, Finding, MemoryStatus, Node, NodeFuture, Severity};
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::{Locks, LocksBuilder};

use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct Switch(AtomicBool);

impl Switch {
    pub(super) fn set(&self, is_on: bool) {
        self.0.store(is_on, Relaxed);
    }

    fn is_on(&self) -> bool {
        self.0.load(Relaxed)
    }
}

/// One address of one client.
#[derive(Debug)]
pub(super) struct Server {
    /// The links before and after a move of the address.
    pub(super) links: [Arc<FaultyNode>; 2],
    nodes: [Arc<dyn Node>; 2],
    pub(super) has_moved: Switch,
    pub(super) evicts: Switch,
    /// The connection ends after the next preflight checks.
    pub(super) will_disconnect: Switch,
    is_disconnected: Switch,
}

impl World {
    /// Addresses that lead to the nodes, and to `others` after a move.
    pub(super) fn servers(&self, others: &[Arc<MemoryNode>]) -> Vec<Arc<Server>> {
        let server = |(memory, other): (&Arc<MemoryNode>, &Arc<MemoryNode>)| {
            let links = [memory, other].map(|node| FaultyNode::new(node.clone(), self.sim.env()));
            Arc::new(Server {
                nodes: links.clone().map(|link| link as Arc<dyn Node>),
                links,
                has_moved: Switch::default(),
                evicts: Switch::default(),
                will_disconnect: Switch::default(),
                is_disconnected: Switch::default(),
            })
        };
        self.nodes.iter().zip(others).map(server).collect()
    }

    /// A link that refuses requests. Unlike a plain one, it does not know the node's marker before
    /// its first reply.
    pub(super) fn broken_link(&self, node: usize) -> Arc<FaultyNode> {
        let server = self.servers(&self.nodes).swap_remove(node);
        server.is_disconnected.set(true);
        let link = FaultyNode::new(server.clone(), self.sim.env());
        server.is_disconnected.set(false);
        link.set(Fault::refuse());
        link
    }

    /// A client of these servers. It admits them if they are new.
    pub(super) fn client_of(
        &self,
        servers: &[Arc<Server>],
        settings: fn(LocksBuilder) -> LocksBuilder,
    ) -> Locks {
        let nodes = servers.iter().map(|server| Arc::clone(server) as Arc<dyn Node>);
        let builder = nodes.fold(Locks::builder().env(self.sim.env()), LocksBuilder::node);
        self.sim.block_on(settings(builder).init()).unwrap()
    }
}

impl NodeWrapper for Server {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.nodes[usize::from(self.has_moved.is_on())]
    }

    fn address(&self) -> &str {
        self.nodes[0].address()
    }

    fn memory_status(&self) -> MemoryStatus {
        if self.is_disconnected.is_on() { MemoryStatus::Unknown } else { self.inner().memory_status() }
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            Arc::clone(self.inner()).examine().await?;
            self.is_disconnected.set(self.will_disconnect.is_on());
            let evicts = Finding::new("eviction", Severity::Error, "evicts locks when its memory is full");
            Ok(Examination::new(Vec::from_iter(self.evicts.is_on().then_some(evicts))))
        })
    }
}
