//! Lets the callers of one query share its requests.
//!
//! A few callers run the query on their own tasks. All further ones share the next run, so no result is older than
//! its call. Shared runs are in the background, where no blocked caller holds up the others.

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
    /// The runs of one key on the callers' tasks.
    max_direct: usize,
    /// The pause after a shared run, from its result and its duration.
    pause: fn(&K, &V, Duration) -> Duration,
    /// A key is present while it runs.
    keys: Mutex<HashMap<K, Runs<V>>>,
}

#[derive(Debug)]
struct Runs<V> {
    direct: usize,
    /// The callers of the next shared run. `None` without a background task.
    next: Option<Vec<oneshot::Sender<Arc<V>>>>,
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

    /// Returns the result of `query`, or of an equal one. Dropping the last caller's future cancels the run.
    pub(super) async fn run<F>(
        self: &Arc<Self>,
        key: K,
        query: impl Fn(Arc<Driver>) -> F + Send + Sync + 'static,
    ) -> V
    where
        F: Future<Output = V> + Send + 'static,
    {
        let query: Query<V> = Arc::new(move |driver| query(driver).boxed());
        let mut _direct = None;
        if !self.driver.was_left_by_fork() {
            match self.join(&key, &query) {
                None => _direct = Some(Direct { shared: self, key }),
                Some(result) => {
                    if let Ok(result) = result.await {
                        return Arc::unwrap_or_clone(result);
                    }
                }
            }
        }
        query(Arc::clone(&self.driver)).await
    }

    /// Adds a caller. Returns `None` if it runs the query itself.
    fn join(self: &Arc<Self>, key: &K, query: &Query<V>) -> Option<oneshot::Receiver<Arc<V>>> {
        let (result, has_task) = self.change(key, |runs| {
            if runs.direct < self.max_direct {
                runs.direct += 1;
                return None;
            }
            let ((caller, result), has_task) = (oneshot::channel(), runs.next.is_some());
            runs.next.get_or_insert_default().push(caller);
            Some((result, has_task))
        })?;
        if !has_task {
            self.driver.env.spawn(Box::pin(Arc::clone(self).serve(key.clone(), Arc::clone(query))));
        }
        Some(result)
    }

    async fn serve(self: Arc<Self>, key: K, query: Query<V>) {
        let env = &*self.driver.env;
        let take_callers = |runs: &mut Runs<V>| {
            let callers = runs.next.take().filter(|callers| !callers.is_empty())?;
            runs.next = Some(Vec::new());
            Some(callers)
        };
        while let Some(mut callers) = self.change(&key, take_callers) {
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
            // The send fails if the caller has gone.
            callers.into_iter().for_each(|caller| drop(caller.send(Arc::clone(&result))));
            let pause = (self.pause)(&key, &result, env.now().saturating_since(began));
            if !pause.is_zero() {
                env.sleep_until(env.now().saturating_add(pause)).await;
            }
        }
    }
}

impl<K: Eq + Hash + Clone, V> Shared<K, V> {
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

/// Drop guard: ends a run on a caller's task.
struct Direct<'a, K: Eq + Hash + Clone, V> {
    shared: &'a Shared<K, V>,
    key: K,
}

impl<K: Eq + Hash + Clone, V> Drop for Direct<'_, K, V> {
    fn drop(&mut self) {
        self.shared.change(&self.key, |runs| runs.direct -= 1);
    }
}
