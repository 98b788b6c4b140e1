//! Sessions that a store keeps after their process has exited.

use std::fmt::Debug;

use futures::future::BoxFuture;

/// A node with such sessions. A shutdown closes them, because the process may exit before any drop has an effect.
pub(crate) trait SessionOwner: Send + Sync + Debug {
    /// Closes the sessions on which no lock depends, and briefly waits for that. A later request opens a new one.
    fn close_idle_sessions(&self) -> BoxFuture<'_, ()>;
}
