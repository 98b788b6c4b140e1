//! Bounds the queries that a `Locks` has in flight, so that a burst of them delays no renewal.
//!
//! A few run on their callers' tasks. Further ones run in order in the background, where a caller that is not polled
//! holds up nobody.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};

use crate::engine::driver::Driver;
use crate::engine::look::{LockView, look};
use crate::engine::queue::{LockKind, QueueKey};
use crate::engine::surveys::Surveys;
use crate::id::LockName;

/// The names that are read at a time, on the callers' tasks and again in the background.
const MAX_NAMES: u32 = 64;

/// The number of names that a query reads at a time.
#[derive(Debug, Clone, Copy)]
pub(crate) enum QuerySize {
    OneName,
    List,
}

#[derive(Debug)]
pub(crate) struct Queries {
    driver: Arc<Driver>,
    surveys: Arc<Surveys>,
    direct: Semaphore,
    background: Arc<Semaphore>,
}

impl Queries {
    /// `max_direct` replaces the default limit on the callers' tasks.
    pub(crate) fn new(driver: &Arc<Driver>, surveys: &Arc<Surveys>, max_direct: Option<usize>) -> Self {
        let max = MAX_NAMES as usize;
        Self {
            driver: Arc::clone(driver),
            surveys: Arc::clone(surveys),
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
