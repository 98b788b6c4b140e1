//! Keeps an old description from overwriting a new one.
//!
//! An extension reads the description under the lease's mutex, but is sent after the unlock. A
//! thread that changes the description could overtake it there, so it waits until all such
//! extensions are sent. Nodes then run them in order. Renewals never wait.

use super::{Inner, Lease};

/// The extensions that have read the description, and have not been dispatched to every node yet.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    rounds: u16,
    is_awaited: bool,
}

/// Counts an extension as unsent until this is dropped.
pub(super) struct Sending<'a>(&'a Lease);

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        let mut inner = self.0.inner();
        inner.unsent.rounds -= 1;
        if inner.unsent.rounds > 0 || !inner.unsent.is_awaited {
            return;
        }

        inner.unsent.is_awaited = false;
        drop(inner);
        self.0.changed.notify_waiters();
    }
}

impl Lease {
    /// Call this under the same lock under which the description is read. Drop the result after the
    /// unlock.
    pub(super) fn begin_sending(&self, inner: &mut Inner) -> Sending<'_> {
        inner.unsent.rounds += 1;
        Sending(self)
    }

    /// Completes when no other thread is about to send an earlier description.
    pub(super) async fn earlier_descriptions_sent(&self) {
        self.until_true(|| {
            let unsent = &mut self.inner().unsent;
            unsent.is_awaited = unsent.rounds > 0;
            !unsent.is_awaited
        })
        .await;
    }
}
