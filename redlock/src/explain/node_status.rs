//! Reports the result of the regular checks in the log and the metrics.
//!
//! Votes alone do not show every fault: an idle client does not request any, and a full Redis still
//! renews locks. A server can also get an unsafe setting after it was vetted. The checks also warn of
//! outages that are still ahead, such as an expiring certificate.

use futures::future::{BoxFuture, join_all};

use super::preflight::{self, Outlook, Report};
use crate::engine::fleet::Driver;
use crate::engine::fleet::readiness::{Obstacle, ObstacleKind};
use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode};
use crate::engine::fleet::voting::rechecks::StatusReporter;
use crate::node::{MemoryStatus, Node, NodeErrorKind, Severity};
use crate::telemetry::{NodeFault, NodeStatus, NodeWarnings};

/// The status and the warnings of each node, as they were last reported.
pub(crate) struct StatusLog {
    criteria: Criteria,
    statuses: Vec<NodeStatus>,
    warnings: Vec<NodeWarnings>,
}

impl StatusLog {
    pub(crate) fn new(driver: &Driver, criteria: Criteria) -> Self {
        let statuses = driver.nodes().iter().map(|node| NodeStatus::new(node.address())).collect();
        let warnings = driver.nodes().iter().map(|node| NodeWarnings::new(node.address())).collect();
        Self { criteria, statuses, warnings }
    }
}

impl StatusReporter for StatusLog {
    fn report<'a>(&'a mut self, driver: &'a Driver, examined: &'a [ExaminedNode]) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let criteria = self.criteria;
            let report = preflight::for_client(driver, examined, criteria).await;
            let obstacles = report.readiness().obstacles;

            for (node, status) in driver.nodes().iter().zip(&mut self.statuses) {
                report_safety(&report, node.address(), status);
                report_fault(&obstacles, &**node, status);
            }

            let checked_at = driver.env.now();
            let outlooks =
                examined.iter().map(|node| Outlook::of(node, examined, criteria).confirm(criteria));
            for (warnings, forecasts) in self.warnings.iter_mut().zip(join_all(outlooks).await) {
                warnings.update(&forecasts, checked_at);
            }

            obstacles.is_empty()
        })
    }
}

/// Sets or clears the fault that keeps a node from voting. Also logs a node that refuses this
/// client.
fn report_fault(obstacles: &[Obstacle], node: &dyn Node, status: &mut NodeStatus) {
    let Some(obstacle) = obstacles.iter().find(|obstacle| *obstacle.node == *node.address()) else {
        status.set(None);
        return;
    };
    let ObstacleKind::Failed(error) = &obstacle.kind else {
        // A node without a marker counts as quarantined too.
        status.set(Some(NodeFault::Quarantined));
        return;
    };

    let is_refusal = match error.kind {
        NodeErrorKind::ReadOnly | NodeErrorKind::Denied | NodeErrorKind::Tls => true,
        // Treat "not ready" as a refusal only if there is no usable connection, which the status
        // `Unknown` indicates. For example, the server may have reached its client limit.
        NodeErrorKind::NotReady => node.memory_status() == MemoryStatus::Unknown,
        // The connection and the monitor log the other faults when they happen.
        _ => false,
    };
    if is_refusal {
        status.refuses(error);
    }
    status.set(Some(NodeFault::of(error.kind)));
}

/// Updates the node's "unsafe" flag. A node is unsafe if it could grant, but has a setting for
/// which a new client ignores it, such as eviction. The flag is left unchanged if the node could
/// not be examined.
fn report_safety(report: &Report, node: &str, status: &mut NodeStatus) {
    if !report.is_examined(node) {
        return;
    }

    let risk =
        report.of_node(node).find(|found| found.severity() == Severity::Error && found.error().is_none());
    status.set_unsafe(risk);
}
