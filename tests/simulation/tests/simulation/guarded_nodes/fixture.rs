//! One lock on nodes with markers.

use std::time::Duration;

use redlock::node::{Marker, MemoryStatus, Node};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, LockGuard, LockName, OwnerToken};

use crate::world::{Client, World, millis};

/// The TTL of every lock, and also `max_ttl`.
pub(crate) const TTL: Duration = Duration::from_secs(10);
pub(crate) const NAME: &str = "a";

pub(crate) fn name() -> LockName {
    LockName::new(NAME).unwrap()
}

impl World {
    /// Nodes that were initialised, and the client that did it.
    pub(crate) fn initialised(count: usize) -> (Self, Client) {
        let world = Self::fresh(count);
        let client = world.start(world.equal_links(0), |builder| builder.ttl(TTL).max_ttl(TTL).init());
        (world, client)
    }

    /// Another client with the same settings.
    pub(crate) fn member(&self) -> Client {
        self.client_with(|builder| builder.ttl(TTL).max_ttl(TTL))
    }

    /// Nodes that were initialised with this longest TTL, and no client.
    pub(crate) fn with_max_ttl(count: usize, max_ttl: Duration) -> Self {
        let world = Self::fresh(count);
        drop(world.sim.block_on(world.near().max_ttl(max_ttl).init()).unwrap());
        world.sim.advance(millis(100));
        world
    }

    pub(crate) fn marker(&self, node: usize) -> Option<Marker> {
        match self.nodes[node].memory_status() {
            MemoryStatus::Marked(marker) => Some(marker),
            _ => None,
        }
    }

    pub(crate) fn try_acquire(&self, client: &Client) -> Result<Option<LockGuard>, AcquireError> {
        self.sim.block_on(client.locks.lock(NAME).try_acquire())
    }

    /// Acquires with this wait limit.
    pub(crate) fn wait_for_lock(
        &self,
        client: &Client,
        patience: Duration,
    ) -> Result<LockGuard, AcquireError> {
        self.sim.block_on(client.locks.lock(NAME).wait_at_most(patience).acquire())
    }

    /// On which nodes somebody has the lock.
    pub(crate) fn holding_nodes(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&node| self.nodes[node].is_held_by_anyone(&name())).collect()
    }

    pub(crate) fn is_admitted(&self, node: usize) -> bool {
        matches!(self.nodes[node].memory_status(), MemoryStatus::Marked(marker) if marker.floor.is_some())
    }
}

impl Client {
    /// Drops all later requests to this node.
    pub(crate) fn cut(&self, node: usize) {
        self.links[node].set(Fault::refuse());
    }

    /// The owner of its last acquisition.
    pub(crate) fn owner(&self) -> OwnerToken {
        let log = self.links[0].log();
        log.iter().rev().find(|event| event.op == Op::Acquire).unwrap().owner.unwrap()
    }
}
