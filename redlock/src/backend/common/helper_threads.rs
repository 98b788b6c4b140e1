//! Runs work that may block for ever on helper threads, and limits the threads that it can use up.

use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, oneshot};

use crate::env::{Env, lock, spawn_callback};
use crate::id::Instant;

/// A share of `N` helper threads.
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
    /// Waits for a free thread, and runs `work` there. Returns `None` if it has panicked, or could not run.
    /// The work keeps its thread when this future is dropped.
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

    /// The time since which all threads are in use, if they are.
    pub(crate) fn busy_since(&self) -> Option<Instant> {
        if self.free.available_permits() > 0 {
            return None;
        }

        *lock(&self.latest_start)
    }
}
