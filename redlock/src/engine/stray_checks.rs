//! Remembers the checks for stray keys: those that run, and the suspects that each has left.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::protocol::safety::strays::Suspects;

/// The shortest time between two checks of one name.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// When a client has checked this many names, it forgets the older half.
const MAX_NAMES: usize = 1_024;

/// What one client knows about stray keys.
#[derive(Debug, Default)]
pub(crate) struct Strays {
    names: Mutex<HashMap<LockName, Checked>>,
    /// Each check in the background holds a receiver.
    running: watch::Sender<()>,
    /// Each release of this client that has missed a long key holds a clone.
    own: Arc<()>,
}

#[derive(Debug, Default)]
struct Checked {
    suspects: Suspects,
    /// `NEVER` during a check.
    next_check: Instant,
}

/// A check that a shutdown already waits for.
pub(crate) struct Announced {
    _running: watch::Receiver<()>,
    pub(crate) max_ttl: Duration,
}

impl Strays {
    /// This wakes nobody, so it may run under a mutex.
    #[cold]
    pub(crate) fn announce(&self, max_ttl: Duration) -> Announced {
        Announced { _running: self.running.subscribe(), max_ttl }
    }

    /// Completes when no check is running.
    pub(crate) async fn checked(&self) {
        self.running.closed().await;
    }

    /// Counts a long key that this client has failed to release, until the result is dropped.
    pub(crate) fn note_own(&self) -> Arc<()> {
        Arc::clone(&self.own)
    }

    pub(crate) fn own(&self) -> usize {
        Arc::strong_count(&self.own) - 1
    }

    /// Returns the suspects of this name, unless it has just been checked.
    pub(crate) fn begin_check(&self, name: &LockName, now: Instant) -> Option<Suspects> {
        let mut names = lock(&self.names);
        if names.len() >= MAX_NAMES {
            let mut times: Vec<_> = names.values().map(|checked| checked.next_check).collect();
            let (_, &mut median, _) = times.select_nth_unstable(MAX_NAMES / 2);
            names.retain(|_, checked| checked.next_check > median);
        }

        let checked = names.entry(name.clone()).or_default();
        if now < checked.next_check {
            return None;
        }

        checked.next_check = Instant::NEVER;
        Some(std::mem::take(&mut checked.suspects))
    }

    /// Keeps the suspects of this name for its next check.
    pub(crate) fn end_check(&self, name: &LockName, suspects: Suspects, now: Instant) {
        let next_check = now.saturating_add(CHECK_INTERVAL);
        lock(&self.names).insert(name.clone(), Checked { suspects, next_check });
    }
}
