//! Locks mutexes without poisoning.
//!
//! The user's code must never run under one of them, because it may wait for a lock of its own
//! whose owner is calling the library. Test builds count each thread's guards to notice that.

#[cfg(feature = "testing")]
pub(crate) mod checks;

#[cfg(not(feature = "testing"))]
pub(crate) use std::sync::MutexGuard;
use std::sync::{Mutex, PoisonError};

#[cfg(feature = "testing")]
pub(crate) use checks::{MutexGuard, lock};

#[cfg(not(feature = "testing"))]
pub(crate) use self::lock_unchecked as lock;

/// Locks a mutex, even after a panic. No lock is held across a step that can fail half-way, so the
/// data stays usable.
///
/// Call [`lock`] instead, unless the guard is for a `Condvar` or belongs to an executor.
pub(crate) fn lock_unchecked<T: ?Sized>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
