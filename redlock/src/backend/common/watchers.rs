//! Tells waiters in this process when something on a node changes.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// The keys that somebody watches. Keys that nobody watches take no memory. The order of the keys is fixed,
/// so that a simulation repeats itself.
#[derive(Debug)]
pub(crate) struct Watchers<K, T> {
    table: Mutex<BTreeMap<K, Watched<T>>>,
}

#[derive(Debug)]
struct Watched<T> {
    by: usize,
    changes: Arc<Changes<T>>,
}

/// The news of a key.
#[derive(Debug)]
struct Changes<T> {
    /// The number of changes so far.
    count: AtomicU64,
    last: Mutex<Option<T>>,
    told: Notify,
}

impl<T> Changes<T> {
    fn tell(&self, what: T) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(what);
        // The count comes last, so that whoever reads it also sees this change or a later one.
        self.count.fetch_add(1, Ordering::SeqCst);
        self.told.notify_waiters();
    }
}

impl<K, T> Default for Watchers<K, T> {
    fn default() -> Self {
        Self { table: Mutex::default() }
    }
}

impl<K: Clone + Ord, T: Copy> Watchers<K, T> {
    fn table(&self) -> MutexGuard<'_, BTreeMap<K, Watched<T>>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches `key` until the watcher is dropped.
    pub(crate) fn watch(self: &Arc<Self>, key: K) -> Watcher<K, T> {
        let changes = {
            let mut table = self.table();
            let watched = table.entry(key.clone()).or_insert_with(|| {
                let (count, last, told) = (AtomicU64::new(0), Mutex::new(None), Notify::new());
                Watched { by: 0, changes: Arc::new(Changes { count, last, told }) }
            });
            watched.by += 1;
            Arc::clone(&watched.changes)
        };
        let seen = changes.count.load(Ordering::SeqCst);
        Watcher { watchers: Arc::clone(self), key, changes, seen }
    }

    /// Tells the watchers of `key` what has happened.
    pub(crate) fn tell<Q: ?Sized + Ord>(&self, key: &Q, what: T)
    where
        K: Borrow<Q>,
    {
        if let Some(watched) = self.table().get(key) {
            watched.changes.tell(what);
        }
    }

    /// Tells all watchers.
    pub(crate) fn tell_all(&self, what: T) {
        self.table().values().for_each(|watched| watched.changes.tell(what));
    }
}

/// A watch on one key. Dropping it ends the watch.
#[derive(Debug)]
pub(crate) struct Watcher<K: Clone + Ord, T: Copy> {
    watchers: Arc<Watchers<K, T>>,
    key: K,
    changes: Arc<Changes<T>>,
    /// The number of changes that the watcher knows.
    seen: u64,
}

impl<K: Clone + Ord, T: Copy> Watcher<K, T> {
    /// Ignores all changes up to now.
    pub(crate) fn skip_earlier(&mut self) {
        self.seen = self.changes.count.load(Ordering::SeqCst);
    }

    /// Completes after a change that the watcher does not know, and returns the latest one. Cancel safe.
    pub(crate) async fn changed(&mut self) -> T {
        loop {
            // This comes before the count is read, so that no change in between is missed.
            let told = self.changes.told.notified();
            let count = self.changes.count.load(Ordering::SeqCst);
            if count != self.seen {
                let last = *self.changes.last.lock().unwrap_or_else(PoisonError::into_inner);
                self.seen = count;
                if let Some(last) = last {
                    return last;
                }
            }
            told.await;
        }
    }
}

impl<K: Clone + Ord, T: Copy> Drop for Watcher<K, T> {
    fn drop(&mut self) {
        let mut table = self.watchers.table();
        let Some(watched) = table.get_mut(&self.key) else { return };
        watched.by -= 1;
        if watched.by == 0 {
            table.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn told(watcher: &mut Watcher<u8, char>) -> Option<char> {
        watcher.changed().now_or_never()
    }

    #[test]
    fn those_who_watch_a_key_are_told_once_of_its_changes_and_nobody_else_is() {
        let watchers = Arc::new(Watchers::default());
        let (mut one, mut same, mut other) = (watchers.watch(1), watchers.watch(1), watchers.watch(2));
        watchers.tell(&1, 'a');
        watchers.tell(&1, 'b');
        assert_eq!((told(&mut one), told(&mut same), told(&mut other)), (Some('b'), Some('b'), None));
        assert_eq!(told(&mut one), None);
        watchers.tell_all('c');
        one.skip_earlier();
        assert_eq!((told(&mut one), told(&mut same), told(&mut other)), (None, Some('c'), Some('c')));
    }

    #[test]
    fn who_comes_later_is_told_nothing_old() {
        let watchers = Arc::new(Watchers::default());
        let _first = watchers.watch(1);
        watchers.tell(&1, 'a');
        assert_eq!(told(&mut watchers.watch(1)), None);
    }

    #[test]
    fn nothing_is_left_of_those_who_have_gone() {
        let watchers = Arc::new(Watchers::default());
        let (one, mut same, other) = (watchers.watch(1), watchers.watch(1), watchers.watch(2));
        drop(one);
        watchers.tell(&1, 'a');
        assert_eq!(told(&mut same), Some('a'));
        drop((same, other));
        assert!(watchers.table().is_empty());
    }
}
