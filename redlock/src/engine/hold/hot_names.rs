//! Remembers the locks that have lately changed hands quickly. Without a wait queue, their next waiter polls at once.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::env::lock;
use crate::id::{Instant, LockName};

const MAX_NAMES: usize = 16;
const LIFETIME: Duration = Duration::from_secs(1);

/// Names with the time of their latest record, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HotNames(Mutex<VecDeque<(LockName, Instant)>>);

impl HotNames {
    fn names(&self) -> MutexGuard<'_, VecDeque<(LockName, Instant)>> {
        lock(&self.0)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_names_are_remembered() {
        let (hot, now) = (HotNames::default(), Instant::from_nanos(0));
        let name = |index: usize| LockName::new(format!("job-{index}")).unwrap();
        (0..MAX_NAMES).chain([0, MAX_NAMES]).for_each(|index| hot.record(&name(index), now));
        assert!((0..=MAX_NAMES).all(|index| hot.contains(&name(index), now) == (index != 1)));
        assert!(!hot.contains(&name(0), now.saturating_add(LIFETIME)));
    }
}
