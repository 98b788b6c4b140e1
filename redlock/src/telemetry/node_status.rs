//! Reports whether a node can vote, once for each change.

use super::facade::Gauge;
use super::{events, names};
use crate::node::{NodeError, NodeErrorKind};

/// The reason why a node cannot vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeFault {
    Unreachable,
    NotReady,
    ReadOnly,
    Quarantined,
    Foreign,
    Clock,
    Misconfigured,
}

impl NodeFault {
    const LABELS: [&str; 7] =
        ["unreachable", "not_ready", "read_only", "quarantined", "foreign", "clock", "misconfigured"];

    pub(crate) fn of(kind: NodeErrorKind) -> Self {
        match kind {
            NodeErrorKind::Unreachable | NodeErrorKind::Timeout | NodeErrorKind::Disconnected => {
                Self::Unreachable
            }
            NodeErrorKind::NotReady | NodeErrorKind::Overloaded => Self::NotReady,
            NodeErrorKind::ReadOnly => Self::ReadOnly,
            NodeErrorKind::Foreign => Self::Foreign,
            NodeErrorKind::Clock => Self::Clock,
            _ => Self::Misconfigured,
        }
    }
}

/// The reported state of one node. Its fault counts until this is dropped.
#[derive(Debug)]
pub(crate) struct NodeStatus {
    node: String,
    gauges: [Gauge; NodeFault::LABELS.len()],
    fault: Option<NodeFault>,
    has_warned: bool,
}

impl NodeStatus {
    pub(crate) fn new(node: &str) -> Self {
        let gauges =
            NodeFault::LABELS.map(|reason| names::NODE_FAULTS.gauge([("node", node), ("reason", reason)]));
        Self { node: node.to_owned(), gauges, fault: None, has_warned: false }
    }

    /// Warns of a node that replies, but refuses locks.
    pub(crate) fn refuses(&mut self, error: &NodeError) {
        if !std::mem::replace(&mut self.has_warned, true) {
            events::node_refuses(&self.node, &error.said());
        }
    }

    pub(crate) fn set(&mut self, fault: Option<NodeFault>) {
        if fault.is_none() && std::mem::take(&mut self.has_warned) {
            events::node_accepts_again(&self.node);
        }
        self.count(fault);
    }

    fn count(&mut self, fault: Option<NodeFault>) {
        let before = std::mem::replace(&mut self.fault, fault);
        if before != fault {
            fault.into_iter().for_each(|fault| self.gauges[fault as usize].increment(1));
            before.into_iter().for_each(|fault| self.gauges[fault as usize].decrement(1));
        }
    }
}

impl Drop for NodeStatus {
    fn drop(&mut self) {
        self.count(None);
    }
}
