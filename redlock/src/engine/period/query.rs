//! Shows the periods that are running. These queries neither take a lock nor write anything.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};

use super::copy::{MAX_CONCURRENT_READS, names_on};
use super::{PeriodError, Register};
use crate::engine::deadline::before;
use crate::engine::fleet::Driver;
use crate::engine::hold::holder::Holder;
use crate::id::{LockName, PeriodRecord};
use crate::node::{Description, PeriodScope};
use crate::protocol::safety::period::Reading;
use crate::protocol::safety::validation::Purpose;

/// A period of [`Lock::once_per`](crate::Lock::once_per) that has not ended: its job has started,
/// and is not due.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    /// The name of the lock.
    pub name: LockName,
    /// The holder that started the job, if it has left a description.
    pub started_by: Option<Holder>,
    /// The length that this holder asked for.
    pub length: Duration,
    /// The time since the start.
    pub elapsed: Duration,
    /// The time until the job is due again.
    pub remaining: Duration,
}

impl Period {
    /// The running period according to this reading, if there is one.
    pub(super) fn of(name: &LockName, reading: &Reading) -> Option<Self> {
        Some(Self::new(name, reading.current()?, reading.now))
    }

    /// The period of this record at the nodes' time `now`.
    pub(super) fn new(name: &LockName, record: &PeriodRecord, now: u64) -> Self {
        let description = Description::from_stored(record.holder.as_bytes());

        Self {
            name: name.clone(),
            started_by: description.as_ref().map(Holder::from),
            length: Duration::from_micros(record.due.saturating_sub(record.started)),
            elapsed: Duration::from_micros(now.saturating_sub(record.started)),
            remaining: Duration::from_micros(record.due.saturating_sub(now)),
        }
    }
}

/// The running period of a name. The caller must confirm the markers first, because a record does
/// not reveal that a node lost its data.
pub(crate) async fn inspect(
    driver: &Arc<Driver>,
    name: LockName,
    timeout: Duration,
) -> Result<Option<Period>, PeriodError> {
    let register = Register::for_query(driver, name, timeout);
    Ok(Period::of(&register.name, &register.read().await?))
}

/// The running periods of these names. Waits only for a quorum and for the `responsive` nodes.
pub(crate) async fn inspect_each(
    driver: &Arc<Driver>,
    names: BTreeSet<LockName>,
    responsive: &[usize],
    timeout: Duration,
) -> Result<Vec<Period>, PeriodError> {
    let reads = futures::stream::iter(names).map(|name| async move {
        let register = Register::for_query(driver, name, timeout);
        register.read_awaiting(responsive).await.map(|(reading, _)| Period::of(&register.name, &reading))
    });
    let periods: Vec<Option<Period>> = reads.buffered(MAX_CONCURRENT_READS).try_collect().await?;
    Ok(periods.into_iter().flatten().collect())
}

/// All running periods, sorted by name.
pub(crate) async fn list(driver: &Arc<Driver>, timeout: Duration) -> Result<Vec<Period>, PeriodError> {
    // Confirm the markers first, because replies about records would not reveal that a node has
    // lost its data.
    driver.confirm_markers(timeout).await.map_err(|nodes| PeriodError::Unavailable { nodes })?;

    let validator = driver.query_validator(Purpose::Record);
    let started = driver.time_round();
    let mut lists: FuturesUnordered<_> =
        (0..driver.nodes().len()).map(|node| names_on(driver, node, PeriodScope::OwnPrefix)).collect();

    let mut names = BTreeSet::new();
    let mut replies = Vec::new();
    let mut deadline = None;
    while let Some((node, reply)) = before(&*driver.env, deadline, lists.next()).await.flatten() {
        match reply {
            Ok(found) => {
                names.extend(found.names);
                replies.push((node, Ok(())));
            }
            Err(error) => replies.push((node, Err(error))),
        }

        // Once enough nodes have replied, every record is on one of their lists unless a node has
        // lost data. To cover that case, wait one more timeout for the remaining nodes.
        if validator.count(&replies) >= validator.witnesses() {
            deadline.get_or_insert(driver.env.now().saturating_add(timeout));
        }
    }
    drop(lists);

    // The deadline is only set once enough valid lists have arrived.
    let is_complete = deadline.is_some();
    let replies = validator.validate(replies);
    driver.log_list("list periods", started, is_complete, &replies);
    if !is_complete {
        let nodes = replies.into_iter().filter_map(|(_, reply)| reply.err()).collect();
        return Err(PeriodError::Unavailable { nodes });
    }

    // When reading the records, wait only for a quorum and for the nodes that returned a valid
    // list. Otherwise a silent node would cost one timeout for each name.
    let responsive: Vec<_> =
        replies.into_iter().filter(|(_, reply)| reply.is_ok()).map(|(node, _)| node).collect();
    inspect_each(driver, names, &responsive, timeout).await
}
