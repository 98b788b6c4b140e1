//! Reports whether a node can vote and is safe, once for each change.

use super::facade::Gauge;
use super::{events, names};
use crate::node::{Finding, NodeError, NodeErrorKind};

/// The reason why a node cannot vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeFault {
    /// The node does not reply.
    Unreachable,
    /// The node is not ready yet, or overloaded.
    NotReady,
    /// The node refuses writes.
    ReadOnly,
    /// The node is new or has lost its data, and is not admitted yet.
    Quarantined,
    /// The node does not belong to this client's fleet or node set.
    Foreign,
    /// The node's clock is not trusted.
    Clock,
    /// Any other error, such as a wrong password.
    Misconfigured,
}

impl NodeFault {
    /// The labels, in the order of the variants.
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
    unsafe_gauge: Gauge,
    is_unsafe: bool,
}

impl NodeStatus {
    pub(crate) fn new(node: &str) -> Self {
        let gauges =
            NodeFault::LABELS.map(|reason| names::NODE_FAULTS.gauge([("node", node), ("reason", reason)]));
        let unsafe_gauge = names::NODE_UNSAFE.gauge([("node", node)]);
        Self { node: node.to_owned(), gauges, fault: None, has_warned: false, unsafe_gauge, is_unsafe: false }
    }

    /// Records the finding that makes the node unsafe, if there is one.
    pub(crate) fn set_unsafe(&mut self, finding: Option<&Finding>) {
        if self.is_unsafe == finding.is_some() {
            return;
        }
        self.is_unsafe = finding.is_some();

        if let Some(finding) = finding {
            self.unsafe_gauge.increment(1);
            events::node_unsafe(&self.node, finding.text(), finding.advice().unwrap_or_default());
        } else {
            self.unsafe_gauge.decrement(1);
            events::node_safe_again(&self.node);
        }
    }

    /// Warns of a node that replies, but refuses locks.
    pub(crate) fn refuses(&mut self, error: &NodeError) {
        if !self.has_warned {
            self.has_warned = true;
            events::node_refuses(&self.node, &error.message());
        }
    }

    /// Records the node's current fault. Logs its recovery if a warning was logged.
    pub(crate) fn set(&mut self, fault: Option<NodeFault>) {
        if fault.is_none() && self.has_warned {
            self.has_warned = false;
            events::node_accepts_again(&self.node);
        }
        self.count(fault);
    }

    /// Moves the node from the gauge of its previous fault to that of this one.
    fn count(&mut self, fault: Option<NodeFault>) {
        if self.fault == fault {
            return;
        }

        if let Some(current) = fault {
            self.gauges[current as usize].increment(1);
        }
        if let Some(previous) = self.fault {
            self.gauges[previous as usize].decrement(1);
        }
        self.fault = fault;
    }
}

impl Drop for NodeStatus {
    fn drop(&mut self) {
        self.count(None);
        if self.is_unsafe {
            self.unsafe_gauge.decrement(1);
        }
    }
}
