//! Shows the periods that are running. These queries neither take a lock nor write anything.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};

use super::{NoQuorum, Register};
use crate::engine::deadline::before;
use crate::engine::fleet::Driver;
use crate::engine::fleet::report::{NodeReport, NodeVote, Nodes, in_one_line};
use crate::engine::hold::holder::Holder;
use crate::id::{InvalidName, LockName, debug_as_message};
use crate::node::{Description, NodeError, PeriodScope};
use crate::protocol::safety::period::Reading;
use crate::protocol::safety::validation::Purpose;

/// The number of records that are read concurrently.
pub(super) const MAX_CONCURRENT_READS: usize = 64;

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

/// A query for periods has failed, or the change of a period was not confirmed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum PeriodError {
    /// The name cannot be used.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// Too few nodes replied.
    #[error("too few nodes have replied about the period records ({})", in_one_line(nodes))]
    Unavailable {
        /// The nodes that failed, with the reasons.
        nodes: Vec<NodeError>,
    },
    /// The records were not [copied](crate::Locks::copy_periods), because too few nodes can list
    /// them. [`once_per`](crate::Lock::once_per) is refused for the same reason.
    #[error("the period records cannot be listed ({})", in_one_line(nodes))]
    #[non_exhaustive]
    CannotList {
        /// The nodes that have refused, with the reasons.
        nodes: Vec<NodeError>,
    },
    /// Too few nodes confirmed [`give_back_period`](crate::Held::give_back_period) or
    /// [`mark_succeeded`](crate::Held::mark_succeeded). The job may or may not be due.
    #[error(
        "it is unknown whether {name} is due: no quorum has confirmed the change of its period ({})",
        Nodes(nodes)
    )]
    Unconfirmed {
        /// The lock.
        name: LockName,
        /// The reply of each node. "Granted" means "confirmed" here.
        nodes: Vec<NodeReport>,
    },
}

debug_as_message!(PeriodError);

impl From<NoQuorum> for PeriodError {
    fn from(error: NoQuorum) -> Self {
        let failed = error.nodes.into_iter().filter_map(|node| match node.vote {
            NodeVote::Failed(error) => Some(error),
            _ => None,
        });
        Self::Unavailable { nodes: failed.collect() }
    }
}

impl Period {
    /// The running period according to this reading, if there is one.
    pub(super) fn of(name: &LockName, reading: &Reading) -> Option<Self> {
        let record = reading.current()?;
        let description = Description::from_stored(record.holder.as_bytes());

        Some(Self {
            name: name.clone(),
            started_by: description.as_ref().map(Holder::from),
            length: Duration::from_micros(record.due.saturating_sub(record.started)),
            elapsed: Duration::from_micros(reading.now.saturating_sub(record.started)),
            remaining: Duration::from_micros(record.due.saturating_sub(reading.now)),
        })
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
                names.extend(found);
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

/// The names of the records on one node.
pub(super) async fn names_on(
    driver: &Driver,
    node: usize,
    scope: PeriodScope,
) -> (usize, Result<BTreeSet<LockName>, NodeError>) {
    let first = Arc::clone(&driver.nodes()[node]).list_periods(scope);
    (node, driver.collect_pages(node, first).await)
}
