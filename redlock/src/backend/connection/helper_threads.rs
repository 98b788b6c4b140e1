//! Runs work that may block forever on helper threads, and limits how many threads it can occupy.

use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, oneshot};

use crate::env::{Env, lock, spawn_callback};
use crate::id::Instant;

/// Allows up to `N` helper threads to be in use at a time.
pub(crate) struct HelperThreads<const N: usize> {
    free: Arc<Semaphore>,
    latest_start: Mutex<Option<Instant>>,
}

impl<const N: usize> Default for HelperThreads<N> {
    fn default() -> Self {
        Self { free: Arc::new(Semaphore::new(N)), latest_start: Mutex::new(None) }
    }
}

impl<const N: usize> HelperThreads<N> {
    /// Waits for a free thread and runs `work` on it. Returns `None` if the work panicked or could
    /// not run. If this future is dropped, work that has started still occupies its thread.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        env: &dyn Env,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let permit = Arc::clone(&self.free).acquire_owned().await.ok()?;
        *lock(&self.latest_start) = Some(env.now());

        let (sender, receiver) = oneshot::channel();
        spawn_callback(
            env,
            Box::new(move || {
                let result = work();
                drop(permit);
                drop(sender.send(result));
            }),
        );
        receiver.await.ok()
    }

    /// Returns when the last free thread was taken, or `None` if a thread is free.
    pub(crate) fn busy_since(&self) -> Option<Instant> {
        if self.free.available_permits() > 0 {
            return None;
        }

        *lock(&self.latest_start)
    }
}
