//! The load generator of the benchmarks and the soak: tasks that each make one call after the
//! other.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// The number of calls of a load that runs until it is stopped.
pub const UNTIL_STOPPED: usize = usize::MAX;

/// Running tasks, and the results of their calls.
pub struct Load<T, E> {
    is_stopped: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Result<Vec<T>, E>>>,
}

impl<T: Send + 'static, E: Send + 'static> Load<T, E> {
    /// Starts tasks that make this many calls each. `call` gets the number of the task and of its
    /// call. An error ends its task.
    pub fn start<F: Future<Output = Result<T, E>> + Send>(
        runtime: &Handle,
        tasks: usize,
        calls: usize,
        call: impl Fn(usize, usize) -> F + Send + Sync + 'static,
    ) -> Self {
        let (call, is_stopped) = (Arc::new(call), Arc::new(AtomicBool::new(false)));
        let start = |task| {
            let (call, is_stopped) = (Arc::clone(&call), Arc::clone(&is_stopped));
            runtime.spawn(async move {
                let mut results = Vec::new();
                for number in 0..calls {
                    results.push(call(task, number).await?);
                    if is_stopped.load(Ordering::Relaxed) {
                        break;
                    }
                }
                Ok(results)
            })
        };
        Self { tasks: (0..tasks).map(start).collect(), is_stopped }
    }

    /// Lets each task end its current call, and then [joins](Self::join) them.
    pub async fn stop(self) -> Result<Vec<T>, E> {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.join().await
    }

    /// Waits for all tasks. Returns the results of all calls, or an error. A panic of a task is
    /// passed on.
    pub async fn join(self) -> Result<Vec<T>, E> {
        let mut results = Vec::new();
        for task in join_all(self.tasks).await {
            results.extend(task.unwrap_or_else(|error| resume_unwind(error.into_panic()))?);
        }
        Ok(results)
    }
}
