//! Notifies waiters in this process when something on a node changes.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::env::lock;

/// The keys that are being watched. Unwatched keys take no memory. The map is ordered, so that
/// simulations are deterministic.
#[derive(Debug)]
pub(crate) struct Watchers<K, T> {
    table: Mutex<BTreeMap<K, Watched<T>>>,
}

#[derive(Debug)]
struct Watched<T> {
    watcher_count: usize,
    changes: Arc<Changes<T>>,
}

impl<T> Watched<T> {
    fn new() -> Self {
        let changes = Changes { latest: Mutex::new((0, None)), notify: Notify::new() };
        Self { watcher_count: 0, changes: Arc::new(changes) }
    }
}

/// The change notifications of a key.
#[derive(Debug)]
struct Changes<T> {
    /// The number of changes so far, and the latest one.
    latest: Mutex<(u64, Option<T>)>,
    notify: Notify,
}

impl<T> Changes<T> {
    /// Records a change and wakes the watchers. Do not call this while the table is locked, because
    /// wakers may block.
    fn publish(&self, change: T) {
        let mut latest = lock(&self.latest);
        *latest = (latest.0 + 1, Some(change));
        drop(latest);
        self.notify.notify_waiters();
    }
}

impl<K, T> Default for Watchers<K, T> {
    fn default() -> Self {
        Self { table: Mutex::default() }
    }
}

impl<K: Clone + Ord, T: Copy> Watchers<K, T> {
    /// Watches `key` until the watcher is dropped.
    pub(crate) fn watch(self: &Arc<Self>, key: K) -> Watcher<K, T> {
        let changes = {
            let mut table = lock(&self.table);
            let watched = table.entry(key.clone()).or_insert_with(Watched::new);
            watched.watcher_count += 1;
            Arc::clone(&watched.changes)
        };

        let (seen, _) = *lock(&changes.latest);
        Watcher { watchers: Arc::clone(self), key, changes, seen }
    }

    /// Notifies the watchers of `key` of a change.
    pub(crate) fn notify<Q: ?Sized + Ord>(&self, key: &Q, change: T)
    where
        K: Borrow<Q>,
    {
        let changes = lock(&self.table).get(key).map(|watched| Arc::clone(&watched.changes));
        if let Some(changes) = changes {
            changes.publish(change);
        }
    }

    /// Notifies all watchers.
    pub(crate) fn notify_all(&self, change: T) {
        let all: Vec<_> = lock(&self.table).values().map(|watched| Arc::clone(&watched.changes)).collect();
        for changes in all {
            changes.publish(change);
        }
    }
}

/// A watch on one key. Dropping it ends the watch.
#[derive(Debug)]
pub(crate) struct Watcher<K: Clone + Ord, T: Copy> {
    watchers: Arc<Watchers<K, T>>,
    key: K,
    changes: Arc<Changes<T>>,
    /// The number of changes that this watcher has already seen.
    seen: u64,
}

impl<K: Clone + Ord, T: Copy> Watcher<K, T> {
    /// Ignores all changes up to now.
    pub(crate) fn skip_earlier(&mut self) {
        self.seen = lock(&self.changes.latest).0;
    }

    /// Waits for a change that this watcher has not seen yet, and returns the latest one. Cancel
    /// safe.
    pub(crate) async fn changed(&mut self) -> T {
        loop {
            // Register for notifications before reading the count, so that no change is missed in
            // between.
            let notified = self.changes.notify.notified();
            let (count, latest) = *lock(&self.changes.latest);
            if let Some(latest) = latest
                && count != self.seen
            {
                self.seen = count;
                return latest;
            }
            notified.await;
        }
    }
}

impl<K: Clone + Ord, T: Copy> Drop for Watcher<K, T> {
    fn drop(&mut self) {
        let mut table = lock(&self.watchers.table);
        let Some(watched) = table.get_mut(&self.key) else { return };
        watched.watcher_count -= 1;
        if watched.watcher_count == 0 {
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
    fn only_watchers_of_the_key_are_notified() {
        let watchers = Arc::new(Watchers::default());
        let (mut one, mut same, mut other) = (watchers.watch(1), watchers.watch(1), watchers.watch(2));
        watchers.notify(&1, 'a');
        watchers.notify(&1, 'b');
        assert_eq!((told(&mut one), told(&mut same), told(&mut other)), (Some('b'), Some('b'), None));
        assert_eq!(told(&mut one), None);
        watchers.notify_all('c');
        one.skip_earlier();
        assert_eq!((told(&mut one), told(&mut same), told(&mut other)), (None, Some('c'), Some('c')));
    }

    #[test]
    fn new_watcher_sees_no_earlier_change() {
        let watchers = Arc::new(Watchers::default());
        let _first = watchers.watch(1);
        watchers.notify(&1, 'a');
        assert_eq!(told(&mut watchers.watch(1)), None);
    }

    #[test]
    fn last_watcher_removes_its_key() {
        let watchers = Arc::new(Watchers::default());
        let (one, mut same, other) = (watchers.watch(1), watchers.watch(1), watchers.watch(2));
        drop(one);
        watchers.notify(&1, 'a');
        assert_eq!(told(&mut same), Some('a'));
        drop((same, other));
        assert!(lock(&watchers.table).is_empty());
    }
}
