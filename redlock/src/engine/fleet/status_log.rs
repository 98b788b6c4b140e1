//! Checks the readiness of the nodes regularly, and reports it in the log and the metrics.
//!
//! Votes alone do not show every fault: an idle client does not request any, and a full Redis still
//! renews locks. A server can also get an unsafe setting after it was vetted. If it evicts keys,
//! these checks stop its new grants. They also warn of outages that are still ahead, such as an
//! expiring certificate.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::engine::fleet::Driver;
use crate::engine::fleet::readiness::{Obstacle, ObstacleKind};
use crate::engine::fleet::voting::preflight::{self, Criteria, Report};
use crate::node::{MemoryStatus, Node, NodeErrorKind, Severity};
use crate::telemetry::{NodeFault, NodeStatus, NodeWarnings};

/// The interval between two checks while all nodes can vote.
const INTERVAL: Duration = Duration::from_secs(15);
/// The interval while a node cannot vote.
const SHORT_INTERVAL: Duration = Duration::from_secs(5);

/// Starts the task, which ends with the client.
pub(crate) fn start(driver: &Arc<Driver>, criteria: Criteria) {
    let statuses = driver.nodes().iter().map(|node| NodeStatus::new(node.address())).collect();
    let warnings = driver.nodes().iter().map(|node| NodeWarnings::new(node.address())).collect();
    let shared = Arc::clone(driver);
    let mut closed = driver.checks.closed.subscribe();

    driver.spawn_service(async move {
        tokio::select! {
            biased;
            _ = closed.wait_for(|&closed| closed) => {}
            () = keep_reporting(&shared, criteria, statuses, warnings) => {}
        }
    });
}

/// Repeats the preflight checks forever, and updates the status and the warnings of each node.
async fn keep_reporting(
    driver: &Driver,
    criteria: Criteria,
    mut statuses: Vec<NodeStatus>,
    mut warnings: Vec<NodeWarnings>,
) {
    // Report a server that failed the checks of the start at once. Otherwise a restart of the
    // client would resolve the alert about it.
    let mut pause = if driver.checks.has_refused() { Duration::ZERO } else { INTERVAL };
    loop {
        driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
        let (report, outlooks) = Box::pin(preflight::run_on_driver(driver, criteria)).await;
        let obstacles = report.readiness().obstacles;

        for (node, status) in driver.nodes().iter().zip(&mut statuses) {
            report_safety(&report, node.address(), status);
            report_fault(&obstacles, &**node, status);
        }

        let checked_at = driver.env.now();
        let forecasts = join_all(outlooks.into_iter().map(|outlook| outlook.confirm(criteria))).await;
        for (warnings, forecasts) in warnings.iter_mut().zip(forecasts) {
            warnings.update(&forecasts, checked_at);
        }

        pause = if obstacles.is_empty() { INTERVAL } else { SHORT_INTERVAL };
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
