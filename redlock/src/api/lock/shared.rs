//! The shared mode of a lock.

use super::Lock;
use crate::engine::hold::line::LockKind;

impl Lock {
    /// Takes the lock as a reader: together with other readers, but never with a writer. A writer is any client
    /// that takes the same name in the ordinary way.
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = redlock::Locks::builder().memory().build().await?;
    /// let _one = locks.lock("catalog").shared().acquire().await?;
    /// let _other = locks.lock("catalog").shared().acquire().await?;
    /// assert!(locks.lock("catalog").try_acquire().await?.is_none());
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// * Each reader has its own lease, which is renewed and lost alone. It is never [handed over](Lock::handoff).
    /// * Its [fencing token](crate::Held::fencing_token) is above those of all earlier writers, and below those of
    ///   all later ones. Among readers, tokens have no order.
    /// * A new reader yields to a writer in the [wait queue](crate::LocksBuilder::wait_queue), also with
    ///   [`try_acquire`](Lock::try_acquire). Readers can starve a writer that does not use that queue.
    /// * There is no upgrade, downgrade or re-entry. A task that reads and acquires the name again waits for
    ///   itself: always as a writer, and as a reader if a writer is waiting.
    /// * [128](crate::node::ReaderEntry::MAX_PER_NAME) readers fit on a node. Further ones wait in their
    ///   process, in order. Processes have no order among them.
    /// * [`hold_at_least`](Lock::hold_at_least) and [`takeover_delay`](Lock::takeover_delay) keep only writers out.
    ///
    /// All nodes must be Redis or memory nodes. Otherwise acquiring fails at once with
    /// [`AcquireError::SharingUnsupported`](crate::AcquireError::SharingUnsupported).
    pub fn shared(self) -> Self {
        self.with(|lock| lock.kind = LockKind::Shared)
    }
}
