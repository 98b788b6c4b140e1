//! Reports whether a node is connected, once for each change and not for every attempt.
#![cfg(feature = "_server")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::facade::Gauge;
use super::{events, names};

/// The connection to one node.
#[derive(Debug)]
pub(crate) struct Link {
    node: Arc<str>,
    connections: Gauge,
    /// Whether the node was reported as down.
    down: AtomicBool,
}

impl Link {
    pub(crate) fn new(node: &Arc<str>) -> Self {
        let connections = names::CONNECTIONS.gauge([("node", node)]);
        Self { node: Arc::clone(node), connections, down: AtomicBool::new(false) }
    }

    /// Reports that the node is connected. It counts as connected until the result is dropped.
    pub(crate) fn up(&self) -> Connected<'_> {
        let was_down = self.down.swap(false, Ordering::SeqCst);
        if was_down {
            events::node_up_again(&self.node);
        }
        self.connections.increment(1);
        Connected(&self.connections)
    }

    /// Reports that the connection has broken, or that another attempt has failed.
    pub(crate) fn failed(&self, reason: &str) {
        let was_down = self.down.swap(true, Ordering::SeqCst);
        if was_down {
            events::connection_attempt_failed(&self.node, reason);
        } else {
            events::node_down(&self.node, reason);
        }
    }
}

/// An open connection. It counts until this is dropped.
#[must_use]
pub(crate) struct Connected<'a>(&'a Gauge);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
