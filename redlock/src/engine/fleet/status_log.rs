//! Checks the readiness of the nodes regularly, and reports it in the log and the metrics.
//!
//! Votes alone do not show every fault: an idle client asks for none, and a full Redis still renews locks.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::fleet::Driver;
use crate::engine::fleet::readiness::ObstacleKind;
use crate::engine::fleet::voting::preflight::{self, Criteria};
use crate::node::{MemoryStatus, NodeErrorKind};
use crate::telemetry::{NodeFault, NodeStatus};

const INTERVAL: Duration = Duration::from_secs(15);
/// The interval while a node cannot vote.
const SHORT_INTERVAL: Duration = Duration::from_secs(5);

/// Starts the task, which ends with the client.
pub(crate) fn start(driver: &Arc<Driver>, criteria: Criteria) {
    let statuses = driver.nodes().iter().map(|node| NodeStatus::new(node.address())).collect();
    let (shared, mut closed) = (Arc::clone(driver), driver.checks.closed.subscribe());
    driver.spawn_service(async move {
        tokio::select! {
            biased;
            _ = closed.wait_for(|&closed| closed) => {}
            () = keep_reporting(&shared, criteria, statuses) => {}
        }
    });
}

async fn keep_reporting(driver: &Driver, criteria: Criteria, mut statuses: Vec<NodeStatus>) {
    let mut pause = INTERVAL;
    loop {
        driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
        let obstacles = Box::pin(preflight::run_on_driver(driver, criteria)).await.readiness().obstacles;
        for (node, status) in driver.nodes().iter().zip(&mut statuses) {
            match obstacles.iter().find(|obstacle| *obstacle.node == *node.address()).map(|found| &found.kind)
            {
                None => status.set(None),
                Some(ObstacleKind::Failed(error)) => {
                    let is_refusal = match error.kind {
                        NodeErrorKind::ReadOnly | NodeErrorKind::Denied | NodeErrorKind::Tls => true,
                        NodeErrorKind::NotReady => node.standing() == MemoryStatus::Unknown,
                        // The connection and the monitor log the other faults when they happen.
                        _ => false,
                    };
                    if is_refusal {
                        status.refuses(error);
                    }
                    status.set(Some(NodeFault::of(error.kind)));
                }
                Some(_) => status.set(Some(NodeFault::Quarantined)),
            }
        }
        pause = if obstacles.is_empty() { INTERVAL } else { SHORT_INTERVAL };
    }
}
