//! Copies the records back to nodes that have lost their data.
//!
//! Renewals restore a lock, but nothing touches a record between two attempts of its job. So nodes
//! that restart one at a time could all forget it. Copying needs a list of the records, which not
//! every node can give.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::watch;

use super::{PeriodError, PeriodFailure, Register, copy_all};
use crate::engine::fleet::Driver;
use crate::node::{Cause, NodeError, NodeErrorKind, PeriodScope};
use crate::protocol::safety::period::{Reading, can_be_refilled};
use crate::telemetry::events;

/// The copies that run in the background. Each of them holds a receiver.
#[derive(Clone, Default)]
pub(crate) struct Refills(watch::Sender<()>);

impl Refills {
    /// Starts a copy if this client has admitted nodes since the last call.
    pub(crate) fn start_due(&self, driver: &Arc<Driver>) {
        let Some(restart_guard) = &driver.restart_guard else { return };
        let admitted = std::mem::take(&mut restart_guard.state().readmitted);
        if admitted.is_empty() {
            return;
        }

        let running = self.0.subscribe();
        let copying = Arc::clone(driver);
        driver.spawn_service(async move {
            refill_or_warn(&copying, &admitted).await;
            drop(running);
        });
    }

    /// Completes when no copy is running.
    pub(crate) async fn finished(&self) {
        self.0.closed().await;
    }
}

/// As [`refill`], but only logs a failure.
pub(crate) async fn refill_or_warn(driver: &Arc<Driver>, required: &[usize]) {
    match refill(driver, required).await {
        // Nodes that cannot list their records start no periods.
        Ok(()) | Err(PeriodError::CannotList { .. }) => {}
        Err(error) => events::periods_not_copied(&error),
    }
}

/// Copies the records of all prefixes to the `required` nodes, and to every other node that
/// replies.
pub(crate) async fn refill(driver: &Arc<Driver>, required: &[usize]) -> Result<(), PeriodError> {
    let has_periods = driver.node_without(|abilities| abilities.has_periods).is_none();
    if !has_periods || driver.nodes().len() == 1 {
        return Ok(());
    }

    match copy_all(driver, |_| true, driver.quorum, required, driver.admin_timeout()).await {
        Ok(_) => Ok(()),
        Err(PeriodError::Unavailable { nodes }) => Err(match blocking_refusals(driver, &nodes) {
            Some(nodes) => PeriodError::CannotList { nodes },
            None => PeriodError::Unavailable { nodes },
        }),
        Err(error) => Err(error),
    }
}

impl Register {
    /// As [`read`](Self::read), but fails if too few nodes are willing to list their records.
    pub(super) async fn read_before_start(&self) -> Result<Reading, PeriodFailure> {
        let driver = &self.driver;
        if driver.nodes().len() == 1 || driver.lists_periods.load(Ordering::Relaxed) {
            return Ok(self.read().await?);
        }

        // Ask each node for the first page of its list, ahead of the read. A refusal then arrives
        // before the read's reply, so there is no need to wait for the pages.
        let nodes = driver.nodes().iter();
        let mut pages: FuturesUnordered<_> =
            nodes.map(|node| Arc::clone(node).list_periods(PeriodScope::OwnPrefix)).collect();
        let mut errors = Vec::new();
        let mut take_errors = || {
            while let Some(Some(page)) = pages.next().now_or_never() {
                errors.extend(page.err());
            }
        };

        take_errors();
        let reading = self.read().await?;
        take_errors();

        if let Some(nodes) = blocking_refusals(driver, &errors) {
            return Err(PeriodFailure::CannotList(nodes));
        }
        if can_be_refilled(errors.len(), driver.quorum) {
            driver.lists_periods.store(true, Ordering::Relaxed);
        }
        Ok(reading)
    }
}

/// The refusals among these errors, if they leave too few nodes that can list their records.
fn blocking_refusals(driver: &Driver, errors: &[NodeError]) -> Option<Vec<NodeError>> {
    let refusals: Vec<_> = errors.iter().filter(|error| is_refusal(error)).cloned().collect();
    if can_be_refilled(refusals.len(), driver.quorum) {
        return None;
    }

    Some(refusals)
}

/// Whether the node lacks the command or the permission. A wrong password is another matter.
fn is_refusal(error: &NodeError) -> bool {
    error.kind == NodeErrorKind::Unsupported || error.cause == Cause::NoPermission
}
