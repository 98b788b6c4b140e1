//! Identifies a lock within this process.

use crate::id::LockName;

/// Identifies a lock. A lease is handed off only to a waiter with the same key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LockKey {
    pub(crate) name: LockName,
    pub(crate) kind: LockKind,
}

/// The kind of lock that a caller requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum LockKind {
    /// One holder at a time.
    Exclusive,
    /// Many readers at a time, and no writer.
    Shared,
    /// One of `permits` slots.
    Semaphore { permits: u32 },
}
