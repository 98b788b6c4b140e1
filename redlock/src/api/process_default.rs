//! A process-wide default `Locks`. Modelled on `SetMaker`, `GetMaker`, `Make` and `Close` in the Go
//! framework `due`.

use std::sync::Mutex;
use std::time::Duration;

use crate::api::lock::Lock;
use crate::api::locks::{Locks, ShutdownReport};
use crate::env::MutexGuard;
use crate::id::LockName;

static DEFAULT: Mutex<Option<Locks>> = Mutex::new(None);

fn current() -> MutexGuard<'static, Option<Locks>> {
    crate::env::lock(&DEFAULT)
}

/// Sets the process-wide default, which [`lock`] uses. Call it once, when the program starts. A
/// library should take a [`Locks`] as an argument instead, because a process has only one default.
///
/// An earlier default is closed and returned. From then on, acquiring a lock from it fails with
/// [`AcquireError::ShutDown`](crate::AcquireError::ShutDown), even for clones and for callers that
/// are already waiting. Its open guards stay valid and are renewed until they are dropped; to wait
/// for them, call [`Locks::shutdown`] on it.
///
/// Setting a clone of the current default changes nothing, and returns `None`.
///
/// ```
/// # #[cfg(feature = "memory")]
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// redlock::set_default(redlock::Locks::builder().memory().build().await?);
///
/// // Anywhere in the program:
/// let guard = redlock::lock("report").acquire().await?;
/// guard.finish().await;
///
/// // At its end:
/// redlock::close_default(Duration::from_secs(5)).await;
/// # Ok(())
/// # }
/// # #[cfg(not(feature = "memory"))]
/// # fn main() {}
/// ```
pub fn set_default(locks: Locks) -> Option<Locks> {
    let mut current = current();
    if current.as_ref().is_some_and(|set| set.is_same(&locks)) {
        return None;
    }
    let before = current.replace(locks)?;

    // Close the old default before unlocking the mutex. Otherwise the program could acquire the
    // same name on both the old and the new default.
    before.client.close();
    drop(current);

    before.client.announce_closing();
    Some(before)
}

/// The current [default](set_default), if there is one.
pub fn default_locks() -> Option<Locks> {
    current().clone()
}

/// The lock with this name on the current [default](set_default); see [`Locks::lock`].
///
/// This function never fails or panics. If no default is set, acquiring the lock fails with
/// [`AcquireError::NoDefault`](crate::AcquireError::NoDefault). The lock keeps the default that was
/// set when it was created.
pub fn lock(name: impl AsRef<[u8]>) -> Lock {
    // `as_ref` runs the caller's code, so call it before locking the mutex.
    let name = name.as_ref();

    match &*current() {
        Some(locks) => locks.lock(name),
        None => Lock::without_locks(LockName::new(name)),
    }
}

/// Removes the [default](set_default) and shuts it down. [`Locks::shutdown`] describes what happens
/// to open guards. Returns `None` if there was no default.
///
/// Cancel safe: the default is removed with the first poll. If the future is dropped, open guards
/// are still renewed.
pub async fn close_default(timeout: Duration) -> Option<ShutdownReport> {
    let locks = current().take()?;
    Some(locks.shutdown(timeout).await)
}
