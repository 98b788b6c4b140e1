//! Remembers the locks that have lately changed hands quickly. Without a wait queue, their next waiter polls at once.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::id::{Instant, LockName};

const MAX_NAMES: usize = 16;
const LIFETIME: Duration = Duration::from_secs(1);

/// Names with the time of their latest record, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HotNames(Mutex<VecDeque<(LockName, Instant)>>);

impl HotNames {
    fn names(&self) -> MutexGuard<'_, VecDeque<(LockName, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record(&self, name: &LockName, now: Instant) {
        let mut names = self.names();
        names.retain(|(other, _)| other != name);
        if names.len() == MAX_NAMES {
            names.pop_front();
        }
        names.push_back((name.clone(), now));
    }

    pub(crate) fn contains(&self, name: &LockName, now: Instant) -> bool {
        self.names().iter().any(|(other, at)| other == name && now.saturating_since(*at) < LIFETIME)
    }
}
