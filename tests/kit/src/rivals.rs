//! Clients with the restart guard, and a rival for a lock that is held.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{LockGuard, Locks, LocksBuilder};

use crate::support::{patient, redis_config};

/// A builder with the restart guard and generous timeouts. `ttl` is also the length of a
/// quarantine.
///
/// # Panics
/// If a URL is invalid.
pub fn builder_of(urls: Vec<String>, ttl: Duration) -> LocksBuilder {
    urls.iter().fold(patient().ttl(ttl).max_ttl(ttl), |builder, url| builder.redis(redis_config(url)))
}

/// Acquires the lock `a`, and never renews it.
pub fn hold(locks: &Locks) -> LockGuard {
    block_on(locks.lock("a").renew_at_most(Duration::from_nanos(1)).acquire()).unwrap()
}

/// Whether `other` acquires `a` while `guard` is valid.
pub fn gets_in(guard: &LockGuard, other: &Locks) -> bool {
    while guard.is_valid() {
        if let Ok(Some(rival)) = block_on(other.lock("a").try_acquire()) {
            // The rival acquired before the first check, so both held the lock at that moment.
            if guard.is_valid() && rival.is_valid() {
                return true;
            }
        }
        thread::sleep(Duration::from_millis(5));
    }
    false
}
