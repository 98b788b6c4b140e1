//! Bounds the queries that a `Locks` has in flight, so that a burst of them delays no renewal.
//!
//! A few run on their callers' tasks. Further ones wait in the background, where a caller that is not polled holds up
//! nobody.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use crate::engine::driver::{CheckState, Driver};
use crate::engine::look::{LockView, look};
use crate::engine::preflight::{self, Criteria, Report};
use crate::engine::queue::{LockKind, QueueKey};
use crate::engine::surveys::Surveys;
use crate::env::lock;
use crate::id::LockName;

/// The queries of one name that run at a time, on the callers' tasks and again in the background. A list runs alone.
const MAX_NAMES: u32 = 16;

/// The share of the limit that a query takes: one name, or all of it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum QuerySize {
    OneName,
    List,
}

/// The callers of the next preflight. `None` while none runs.
type NextPreflight = Mutex<Option<Vec<oneshot::Sender<Arc<Report>>>>>;

#[derive(Debug)]
pub(crate) struct Queries {
    driver: Arc<Driver>,
    surveys: Arc<Surveys>,
    preflights: Arc<NextPreflight>,
    direct: Semaphore,
    background: Arc<Semaphore>,
}

impl Queries {
    /// `max_direct` replaces the default limit on the callers' tasks.
    pub(crate) fn new(driver: &Arc<Driver>, max_direct: Option<usize>) -> Self {
        let max = MAX_NAMES as usize;
        Self {
            driver: Arc::clone(driver),
            surveys: Surveys::new(driver, MAX_NAMES),
            preflights: Arc::default(),
            direct: Semaphore::new(max_direct.map_or(max, |direct| direct.min(max))),
            background: Arc::new(Semaphore::new(max)),
        }
    }

    /// Looks at a name. Excess callers for one name share a look that is sent after their call.
    pub(crate) async fn look(&self, name: LockName, timeout: Duration) -> LockView {
        let permit = self.direct.try_acquire();
        if permit.is_err() && !self.driver.was_left_by_fork() {
            let key = QueueKey { name: name.clone(), kind: LockKind::Exclusive };
            if let Some(slot) = self.surveys.request(&key, std::slice::from_ref(&name), timeout).await.first()
            {
                return slot.view.clone();
            }
        }
        look(&self.driver, name, timeout).await
    }

    /// Examines the nodes. Callers that arrive during one run share the next.
    pub(crate) async fn preflight(&self, criteria: Criteria) -> Report {
        if !self.driver.was_left_by_fork() {
            let (reply, report) = oneshot::channel();
            let is_idle = {
                let mut next = lock(&self.preflights);
                let is_idle = next.is_none();
                next.get_or_insert_default().push(reply);
                is_idle
            };
            if is_idle {
                // On the I/O thread: if a caller polled the replies late, the nodes' clocks would seem wrong.
                let (driver, next) = (Arc::clone(&self.driver), Arc::clone(&self.preflights));
                self.driver.env.spawn(Box::pin(serve_preflights(driver, next, criteria)));
            }
            if let Ok(report) = report.await {
                return Arc::unwrap_or_clone(report);
            }
        }
        examine(&self.driver, criteria).await
    }

    /// Runs a query when there is room for it. Dropping the future cancels the query.
    pub(crate) async fn run<F>(&self, size: QuerySize, query: impl Fn(Arc<Driver>) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let names = match size {
            QuerySize::OneName => 1,
            QuerySize::List => MAX_NAMES,
        };
        let permit = self.direct.try_acquire_many(names);
        if permit.is_err() && !self.driver.was_left_by_fork() {
            let (mut reply, result) = oneshot::channel();
            let (room, query) = (Arc::clone(&self.background), query(Arc::clone(&self.driver)));
            self.driver.env.spawn(Box::pin(async move {
                let in_turn = async {
                    let _permit = room.acquire_many(names).await;
                    query.await
                };
                tokio::select! {
                    biased;
                    () = reply.closed() => {}
                    output = in_turn => drop(reply.send(output)),
                }
            }));
            if let Ok(output) = result.await {
                return output;
            }
        }
        query(Arc::clone(&self.driver)).await
    }
}

async fn serve_preflights(driver: Arc<Driver>, next: Arc<NextPreflight>, criteria: Criteria) {
    let take_callers = || {
        let mut next = lock(&next);
        let callers = next.take().filter(|callers| callers.iter().any(|caller| !caller.is_closed()))?;
        *next = Some(Vec::new());
        Some(callers)
    };
    while let Some(callers) = take_callers() {
        let report = Arc::new(examine(&driver, criteria).await);
        // The send fails if the caller has gone.
        callers.into_iter().for_each(|caller| drop(caller.send(Arc::clone(&report))));
    }
}

async fn examine(driver: &Driver, criteria: Criteria) -> Report {
    let (env, nodes) = (&driver.env, driver.nodes());
    let mut probes = driver.survey(0..nodes.len(), criteria.timeout()).await;
    probes.sort_by_key(|&(node, _)| node);
    let probes = probes.into_iter().map(|(_, reply)| reply).collect();
    let mut report = preflight::run_on_probed(env, nodes, probes, criteria).await;
    // The probes may have shown new servers. One that has an obstacle anyway is not waited for.
    let obstacles = report.readiness().obstacles;
    let is_healthy =
        |&node: &usize| obstacles.iter().all(|obstacle| *obstacle.node != *nodes[node].address());
    let healthy: Vec<_> = (0..nodes.len()).filter(is_healthy).collect();
    let deadline = env.now().saturating_add(criteria.timeout());
    for &node in &healthy {
        driver.checks.request(node);
        driver.await_vetting(&[node], 1, deadline).await;
    }
    if let Some(health) = &driver.health {
        report = report.hindered_by(health.assess(&**env, nodes).await);
    }
    let is_quarantined =
        |node: usize| nodes[node].standing().marker().is_some_and(|marker| marker.floor.is_none());
    for node in (0..nodes.len()).filter(|node| healthy.contains(node) || is_quarantined(*node)) {
        if let CheckState::Unfit(error) = driver.checks.state(node) {
            report.add_unfit(&error);
        }
    }
    report
}
