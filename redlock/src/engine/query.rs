//! The queries of a `Locks`. They are read-only, and do not take locks.
//!
//! This layer may use `period`, `hold`, `fleet` and `dispatch`. `fleet` validates the replies, and
//! `protocol::safety::query` decides whether they rule out a holder.

pub(crate) mod inspect;
pub(crate) mod leftover;
mod sharing;
mod slots;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::fleet::Driver;
use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode};
use crate::engine::hold::lock_key::LockKey;
use crate::engine::period::{self, Period, PeriodError};
use crate::id::LockName;
use crate::node::NodeError;
use inspect::{ListError, LockView};
use sharing::Shared;
pub(crate) use slots::SlotView;

/// How many callers may send their own requests for the same cheap query at a time. Further callers
/// share one background query.
const MAX_DIRECT_RUNS: usize = 16;

/// Runs the queries of one client. Concurrent callers of an equal query can share its requests.
#[derive(Debug)]
pub(crate) struct Queries {
    driver: Arc<Driver>,
    timeout: Duration,
    inspections: Arc<Shared<(LockName, Duration), LockView>>,
    slot_inspections: Arc<Shared<(LockKey, Duration), SlotViews>>,
    lists: Arc<Shared<(), Result<Vec<LockView>, ListError>>>,
    periods: Arc<Shared<(), Result<Vec<Period>, PeriodError>>>,
    markers: Arc<Shared<(), Result<(), Vec<NodeError>>>>,
    examinations: Arc<Shared<(), Arc<[ExaminedNode]>>>,
}

/// A view of each slot of a lock.
pub(crate) type SlotViews = Arc<[SlotView]>;

impl Queries {
    /// Sets up request sharing for each kind of query.
    ///
    /// The second argument of each `Shared` constructor is how many callers may send their own
    /// requests at a time. Any further callers share one background query.
    pub(crate) fn new(driver: &Arc<Driver>, timeout: Duration) -> Self {
        Self {
            driver: Arc::clone(driver),
            timeout,
            inspections: Shared::with_pause(driver, MAX_DIRECT_RUNS, |&(_, timeout), view, took| {
                slots::pause_after(view, took, timeout)
            }),
            slot_inspections: Shared::with_pause(driver, 0, |&(_, timeout), views: &SlotViews, took| {
                // Checking the first slot is enough: only shared locks need a pause, and they have
                // a single slot.
                views.first().map_or(Duration::ZERO, |slot| slots::pause_after(&slot.view, took, timeout))
            }),
            lists: Shared::new(driver, 1),
            periods: Shared::new(driver, 1),
            markers: Shared::new(driver, MAX_DIRECT_RUNS),
            // Always run in the background, because a caller that polled the replies late would
            // make the nodes' clocks look wrong.
            examinations: Shared::new(driver, 0),
        }
    }

    /// Reads who holds a lock.
    pub(crate) fn inspect(&self, name: LockName) -> BoxFuture<'_, LockView> {
        Box::pin(async move {
            let timeout = self.timeout;
            let key = (name.clone(), timeout);

            self.inspections
                .run(key, move |driver| {
                    let name = name.clone();
                    async move { inspect::inspect_when_connected(&driver, name, timeout).await }
                })
                .await
        })
    }

    /// Inspects `names` for an acquisition. Many waiters may ask at once, so they always share a
    /// background query instead of sending their own requests.
    ///
    /// `names` must be the slots of `key`, because callers with the same key and timeout can get
    /// the same result.
    pub(crate) fn inspect_slots(
        &self,
        key: LockKey,
        names: Vec<LockName>,
        timeout: Duration,
    ) -> BoxFuture<'_, SlotViews> {
        Box::pin(async move {
            self.slot_inspections
                .run((key, timeout), move |driver| slots::inspect_all(driver, names.clone(), timeout))
                .await
        })
    }

    /// Lists the held locks.
    pub(crate) fn list(&self) -> BoxFuture<'_, Result<Vec<LockView>, ListError>> {
        Box::pin(async move {
            let timeout = self.timeout;
            self.lists.run((), move |driver| async move { inspect::list(&driver, timeout).await }).await
        })
    }

    /// Reads the running period of a name. The markers are confirmed first, because a record does
    /// not reveal that its node lost data.
    pub(crate) fn period(&self, name: LockName) -> BoxFuture<'_, Result<Option<Period>, PeriodError>> {
        Box::pin(async move {
            let timeout = self.timeout;
            let confirmed =
                self.markers.run((), move |driver| async move { driver.confirm_markers(timeout).await });
            confirmed.await.map_err(|nodes| PeriodError::Unavailable { nodes })?;
            period::inspect(&self.driver, name, timeout).await
        })
    }

    /// Lists the running periods.
    pub(crate) fn periods(&self) -> BoxFuture<'_, Result<Vec<Period>, PeriodError>> {
        Box::pin(async move {
            let timeout = self.timeout;
            self.periods.run((), move |driver| async move { period::list(&driver, timeout).await }).await
        })
    }

    /// Runs the preflight checks on all nodes. All callers must pass the same `criteria`, because
    /// they can get the result of each other's run.
    pub(crate) fn examine(&self, criteria: Criteria) -> BoxFuture<'_, Arc<[ExaminedNode]>> {
        Box::pin(async move {
            self.examinations
                .run((), move |driver| async move { driver.recheck_all(criteria).await.into() })
                .await
        })
    }
}
