//! Tells the pending extensions of a lock when its owner releases it.
//!
//! An extension may wait for a third of the TTL, and later requests for the name wait behind it.
//! One that was sent just as the leader failed can hang for that long. Once the owner wants to
//! release the lock, waiting for it only keeps the next holder out.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use super::leases::Holder;
use crate::env::lock;

/// The extensions that are queued or running. Dropping a sender notifies those of its holder.
#[derive(Default)]
pub(super) struct Extensions {
    pending: Mutex<HashMap<Holder, watch::Sender<()>>>,
}

impl Extensions {
    /// Registers an extension until the returned value is dropped.
    pub(super) fn register(self: &Arc<Self>, holder: Holder) -> PendingExtension {
        let receiver = lock(&self.pending).entry(holder.clone()).or_default().subscribe();
        PendingExtension { extensions: Arc::clone(self), holder, receiver: Some(receiver) }
    }

    /// Notifies the extensions that this holder has registered so far.
    pub(super) fn announce_release(&self, holder: &Holder) {
        // Dropping the sender wakes tasks, so do that after unlocking.
        let sender = lock(&self.pending).remove(holder);
        drop(sender);
    }
}

pub(super) struct PendingExtension {
    extensions: Arc<Extensions>,
    holder: Holder,
    /// `None` only while this value is being dropped.
    receiver: Option<watch::Receiver<()>>,
}

impl PendingExtension {
    /// Completes when the owner has asked to release the lock.
    pub(super) async fn released(&mut self) {
        if let Some(receiver) = &mut self.receiver {
            // Nothing is ever sent, so this returns only when the sender is dropped.
            let _ = receiver.changed().await;
        }
    }
}

impl Drop for PendingExtension {
    fn drop(&mut self) {
        self.receiver = None;

        let mut pending = lock(&self.extensions.pending);
        if pending.get(&self.holder).is_some_and(watch::Sender::is_closed) {
            pending.remove(&self.holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::id::{LockName, OwnerToken};

    fn holder(number: u8) -> Holder {
        Holder { name: LockName::new("a").unwrap(), owner: OwnerToken::from_bytes([number; 20]) }
    }

    #[test]
    fn release_reaches_only_the_earlier_extensions_of_its_owner() {
        let extensions = Arc::new(Extensions::default());
        let mut earlier = extensions.register(holder(1));
        let mut of_other_owner = extensions.register(holder(2));

        extensions.announce_release(&holder(1));
        let mut later = extensions.register(holder(1));

        assert!(earlier.released().now_or_never().is_some());
        drop(earlier);
        assert!(of_other_owner.released().now_or_never().is_none());
        assert!(later.released().now_or_never().is_none());
    }

    #[test]
    fn last_extension_of_a_holder_removes_its_entry() {
        let extensions = Arc::new(Extensions::default());
        let first = extensions.register(holder(1));
        let mut second = extensions.register(holder(1));

        drop(first);
        assert!(second.released().now_or_never().is_none());

        drop(second);
        assert!(lock(&extensions.pending).is_empty());
    }
}
