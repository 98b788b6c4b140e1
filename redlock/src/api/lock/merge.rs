//! Merges the requests for one lock into one that protects as much as each of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Lock;
use crate::api::error::AcquireError;
use crate::engine::hold::lock_key::LockKind;
use crate::id::LockName;

/// Merges locks that have the same name and come from the same `Locks`.
pub(super) fn merge_duplicates(locks: Vec<Lock>) -> Result<Vec<Lock>, AcquireError> {
    let mut by_name: BTreeMap<LockName, Vec<Lock>> = BTreeMap::new();
    for lock in locks {
        let (_, name, _) = lock.validate()?;
        let known = by_name.entry(name).or_default();

        let merged = match known.iter().position(|earlier| earlier.has_same_source(&lock)) {
            Some(index) => known.swap_remove(index).merged_with(&lock),
            None => lock,
        };
        known.push(merged);
    }

    Ok(by_name.into_values().flatten().collect())
}

impl Lock {
    /// Whether both locks come from the same `Locks`. If so, equal names are certain to mean the
    /// same lock.
    fn has_same_source(&self, other: &Self) -> bool {
        self.clients().map(Arc::as_ptr).eq(other.clients().map(Arc::as_ptr))
    }

    /// Combines two requests for the same lock, taking the stronger protection and the tighter
    /// limits from each.
    fn merged_with(self, other: &Self) -> Self {
        self.with(|lock| {
            if other.kind != LockKind::Shared {
                lock.kind = other.kind;
            }

            // A failed job is retried only if each request with a period allows a second start.
            lock.retries_failed = lock.allows_retry() && other.allows_retry();

            // Take the longer duration, because it gives more protection.
            lock.ttl = lock.ttl.max(other.ttl);
            lock.takeover_delay = lock.takeover_delay.max(other.takeover_delay);
            lock.stop_margin = lock.stop_margin.max(other.stop_margin);
            lock.at_least = lock.at_least.max(other.at_least);
            lock.once_per = lock.once_per.max(other.once_per);

            lock.wait_limit = tighter(lock.wait_limit, other.wait_limit);
            lock.max_retries = tighter(lock.max_retries, other.max_retries);
            lock.renew_limit = tighter(lock.renew_limit, other.renew_limit);
            lock.handoff = tighter(lock.handoff, other.handoff);

            lock.description = lock.description.take().or_else(|| other.description.clone());
        })
    }

    fn allows_retry(&self) -> bool {
        self.retries_failed || self.once_per.is_none()
    }
}

/// The lower of two limits. `None` means no limit.
fn tighter<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}
