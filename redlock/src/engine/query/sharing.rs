//! Lets the callers of one query share its requests.
//!
//! A few callers run the query on their own tasks. Further callers share the next run rather than
//! the current one, so a result is never older than the call. Shared runs happen in the background,
//! so that one blocked caller cannot hold up the others.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use tokio::sync::oneshot;

use crate::engine::fleet::Driver;
use crate::env::lock;

/// One kind of query. `K` is its input, and `V` its result.
#[derive(Debug)]
pub(super) struct Shared<K, V> {
    driver: Arc<Driver>,
    /// How many callers may run the query for one key on their own tasks.
    max_direct: usize,
    /// Computes the pause after a shared run from its result and duration.
    pause: fn(&K, &V, Duration) -> Duration,
    /// The runs in progress, by key.
    keys: Mutex<HashMap<K, Runs<V>>>,
}

/// The current runs for one key.
#[derive(Debug)]
struct Runs<V> {
    /// The number of runs on the callers' tasks.
    direct: usize,
    /// The callers that are waiting for the next shared run. `None` if no background task is
    /// running for this key.
    next: Option<Vec<oneshot::Sender<Arc<V>>>>,
}

/// How a caller gets its result.
enum Participation<V> {
    /// The caller runs the query itself.
    Direct,
    /// The caller waits for the next shared run. The first such caller must start the background
    /// task.
    Shared { result: oneshot::Receiver<Arc<V>>, needs_task: bool },
}

impl<V> Runs<V> {
    /// Lets the caller run the query itself if fewer than `max_direct` callers are doing so.
    /// Otherwise adds it to the next shared run.
    fn add_caller(&mut self, max_direct: usize) -> Participation<V> {
        if self.direct < max_direct {
            self.direct += 1;
            return Participation::Direct;
        }

        let needs_task = self.next.is_none();
        let (caller, result) = oneshot::channel();
        self.next.get_or_insert_default().push(caller);
        Participation::Shared { result, needs_task }
    }

    /// Takes the callers of the next shared run. If there are none, records that the background
    /// task ends.
    fn take_callers(&mut self) -> Option<Vec<oneshot::Sender<Arc<V>>>> {
        let callers = self.next.take()?;
        if callers.is_empty() {
            return None;
        }

        self.next = Some(Vec::new());
        Some(callers)
    }
}

type Query<V> = Arc<dyn Fn(Arc<Driver>) -> BoxFuture<'static, V> + Send + Sync>;

impl<K: Eq + Hash + Clone + Send + Sync + 'static, V: Clone + Send + Sync + 'static> Shared<K, V> {
    pub(super) fn new(driver: &Arc<Driver>, max_direct: usize) -> Arc<Self> {
        Self::with_pause(driver, max_direct, |_, _, _| Duration::ZERO)
    }

    pub(super) fn with_pause(
        driver: &Arc<Driver>,
        max_direct: usize,
        pause: fn(&K, &V, Duration) -> Duration,
    ) -> Arc<Self> {
        Arc::new(Self { driver: Arc::clone(driver), max_direct, pause, keys: Mutex::default() })
    }

    /// Runs `query`, or shares a run with other callers that pass the same `key`. A shared run is
    /// cancelled once all its callers have dropped their futures.
    pub(super) async fn run<F>(
        self: &Arc<Self>,
        key: K,
        query: impl Fn(Arc<Driver>) -> F + Send + Sync + 'static,
    ) -> V
    where
        F: Future<Output = V> + Send + 'static,
    {
        let query: Query<V> = Arc::new(move |driver| query(driver).boxed());
        if self.driver.is_forked() {
            // Run the query directly in a forked child, because the mutex and the background tasks
            // belong to the parent.
            return query(Arc::clone(&self.driver)).await;
        }

        let Some(shared_result) = self.join(&key, &query) else {
            let _direct = Direct { shared: self, key };
            return query(Arc::clone(&self.driver)).await;
        };
        if let Ok(result) = shared_result.await {
            return Arc::unwrap_or_clone(result);
        }

        // The background task ended without a result, so run the query directly.
        query(Arc::clone(&self.driver)).await
    }

    /// Adds a caller. Returns `None` if it runs the query itself.
    fn join(self: &Arc<Self>, key: &K, query: &Query<V>) -> Option<oneshot::Receiver<Arc<V>>> {
        let participation = self.change(key, |runs| runs.add_caller(self.max_direct));
        let Participation::Shared { result, needs_task } = participation else { return None };

        if needs_task {
            self.driver.env.spawn(Box::pin(Arc::clone(self).serve(key.clone(), Arc::clone(query))));
        }
        Some(result)
    }

    /// The background task of a key. It runs the query once for each batch of callers, until none
    /// is left.
    async fn serve(self: Arc<Self>, key: K, query: Query<V>) {
        let env = &*self.driver.env;
        while let Some(mut callers) = self.change(&key, Runs::take_callers) {
            let began = env.now();
            let all_gone = async {
                for caller in &mut callers {
                    caller.closed().await;
                }
            };
            let result = tokio::select! {
                biased;
                () = all_gone => continue,
                result = query(Arc::clone(&self.driver)) => Arc::new(result),
            };

            for caller in callers {
                // The send fails if the caller was cancelled.
                let _ = caller.send(Arc::clone(&result));
            }

            let pause = (self.pause)(&key, &result, env.now().saturating_since(began));
            if !pause.is_zero() {
                env.sleep_until(env.now().saturating_add(pause)).await;
            }
        }
    }
}

impl<K: Eq + Hash + Clone, V> Shared<K, V> {
    /// Changes the runs of a key under the mutex. Removes a key that has none left.
    fn change<T>(&self, key: &K, change: impl FnOnce(&mut Runs<V>) -> T) -> T {
        let mut keys = lock(&self.keys);
        let runs = keys.entry(key.clone()).or_insert(Runs { direct: 0, next: None });
        let result = change(runs);
        if runs.direct == 0 && runs.next.is_none() {
            keys.remove(key);
        }
        result
    }
}

/// A drop guard that decrements `Runs::direct` when a caller's own run finishes or is cancelled.
struct Direct<'a, K: Eq + Hash + Clone, V> {
    shared: &'a Shared<K, V>,
    key: K,
}

impl<K: Eq + Hash + Clone, V> Drop for Direct<'_, K, V> {
    fn drop(&mut self) {
        self.shared.change(&self.key, |runs| runs.direct -= 1);
    }
}
