//! Clients with the restart guard, and a rival for a lock that is held.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{LockGuard, Locks, LocksBuilder};

use crate::support::{patient, redis_config};

/// Locks with the restart guard, whose TTLs are all as long as the quarantines, and with patience for slow servers.
///
/// # Panics
/// If an address is none.
pub fn builder_of(urls: Vec<String>, ttl: Duration) -> LocksBuilder {
    urls.iter().fold(patient().ttl(ttl).max_ttl(ttl), |builder, url| builder.redis(redis_config(url)))
}

/// Acquires the lock `a`, and never renews it.
pub fn hold(locks: &Locks) -> LockGuard {
    block_on(locks.lock("a").renew_at_most(Duration::from_nanos(1)).acquire()).unwrap()
}

/// Whether the other one acquires `a` while it is held.
pub fn gets_in(guard: &LockGuard, other: &Locks) -> bool {
    while guard.is_valid() {
        if let Ok(Some(rival)) = block_on(other.lock("a").try_acquire()) {
            // It was acquired before the first of these looks, and so both hold at the time of it.
            if guard.is_valid() && rival.is_valid() {
                return true;
            }
        }
        thread::sleep(Duration::from_millis(5));
    }
    false
}
