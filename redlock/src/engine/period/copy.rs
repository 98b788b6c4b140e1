//! Copies all records to the nodes that lack them, after a change of the node set.
//!
//! This needs no lock: a node keeps the record with the greatest version, so a copy undoes no later write.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};

use super::query::{MAX_READS, names};
use super::{PeriodError, Register};
use crate::engine::driver::Driver;

/// Returns the number of running periods. Every node that has replied has their records afterwards.
pub(crate) async fn copy_all(driver: &Arc<Driver>, timeout: Duration) -> Result<usize, PeriodError> {
    let (names, responsive) = names(driver, timeout).await?;
    let copy = async |name| {
        let register = Register::new(driver, name, timeout);
        let reading = register.read_awaiting(&responsive).await?;
        // A reset is copied too, or an old record on another node could count again.
        let Some(record) = reading.latest() else { return Ok(0) };
        match register.repair(record, &reading.lacking(record)).await {
            nodes if nodes.is_empty() => Ok(usize::from(reading.current().is_some())),
            nodes => Err(PeriodError::Unavailable { nodes }),
        }
    };
    let copies = futures::stream::iter(names).map(copy).buffer_unordered(MAX_READS);
    copies.try_fold(0, async |sum, running| Ok(sum + running)).await
}
