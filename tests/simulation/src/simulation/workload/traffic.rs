//! Steady traffic and many held locks, on names that nobody else wants.
//!
//! The invariants would take too long for so many requests, so these names are not reported to the
//! ledger. The caller checks the results.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use redlock::{AcquireError, Lock, LockGuard, LockName};

use super::Process;

const PREFIX: &str = "traffic-";

pub(crate) fn is_traffic(name: &LockName) -> bool {
    name.as_bytes().starts_with(PREFIX.as_bytes())
}

/// Calls for free locks at a fixed rate, whatever becomes of the earlier ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traffic {
    pub(crate) calls: u32,
    pub(crate) interval: Duration,
    /// The wait limit of each call. Zero gives it one round.
    pub(crate) wait: Duration,
}

/// A call that did not get its lock.
#[derive(Debug)]
pub(crate) struct FailedCall {
    /// The time from the start of the traffic to that of the call.
    pub(crate) began: Duration,
    pub(crate) took: Duration,
    pub(crate) error: AcquireError,
}

impl Process {
    fn free_lock(&self) -> Lock {
        self.locks.lock(format!("{PREFIX}{}", self.world.sim.random()))
    }

    pub(crate) async fn hold_many(&self, locks: usize) -> Result<Vec<LockGuard>, AcquireError> {
        try_join_all((0..locks).map(|_| self.free_lock().acquire())).await
    }

    pub(crate) async fn offer(&self, Traffic { calls, interval, wait }: Traffic) -> Vec<FailedCall> {
        let mut tasks = Vec::new();
        for call in 0..calls {
            let (lock, world) = (self.free_lock().wait_at_most(wait), Arc::clone(&self.world));
            tasks.push(self.world.clients[self.client].env.run(async move {
                let start = world.sim.now();
                let error = lock.acquire().await.err()?;
                Some(FailedCall {
                    began: interval * call,
                    took: world.sim.now().saturating_since(start),
                    error,
                })
            }));
            self.world.sim.sleep(interval).await;
        }
        join_all(tasks).await.into_iter().flatten().flatten().collect()
    }

    /// Offers the traffic by which an old process is compared with a new one.
    pub(crate) async fn offer_usual_traffic(&self) -> Vec<FailedCall> {
        self.offer(self.world.setting.clients[self.client].traffic).await
    }
}
