//! A trait for code that works with and without groups.

use super::LockGroups;
use crate::api::lock::Lock;
use crate::api::locks::Locks;

/// Either [`Locks`] or [`LockGroups`], for generic functions. Both also have
/// [`lock`](LockSource::lock) as an inherent method, so only generic code needs this trait.
///
/// ```
/// use redlock::{AcquireError, LockSource};
///
/// async fn pay(locks: &impl LockSource, invoice: u64) -> Result<(), AcquireError> {
///     let guard = locks.lock(format!("invoice:{invoice}")).acquire().await?;
///     // ...
///     # drop(guard);
///     Ok(())
/// }
/// ```
///
/// For a struct field that should hold either without being generic, use a [`LockGroups`] with a
/// single group.
pub trait LockSource: Send + Sync {
    /// The lock with this name; see [`Locks::lock`].
    fn lock(&self, name: impl AsRef<[u8]>) -> Lock;
}

impl LockSource for Locks {
    fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Self::lock(self, name)
    }
}

impl LockSource for LockGroups {
    fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Self::lock(self, name)
    }
}
