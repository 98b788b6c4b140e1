//! Changes the description of a holder, and keeps an old one from overwriting the new one.
//!
//! An extension reads the description under the lease's mutex, but is sent after the unlock. A
//! thread that changes the description could overtake it there, so it waits until all such
//! extensions are sent. Nodes then run them in order. Renewals never wait.

use std::sync::Arc;

use super::{HoldHandle, HoldOptions, Lease};
use crate::engine::hold::error::ExtendError;
use crate::protocol::RequestKind;
use crate::protocol::safety::lease::Length;

/// The extensions that have read the description, and have not been dispatched to every node yet.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    rounds: u16,
    is_awaited: bool,
}

/// Counts an extension as unsent until this is dropped.
pub(super) struct Sending<'a>(&'a Lease);

impl<'a> Sending<'a> {
    /// Call this under the same lock under which the description is read. Drop the result after the
    /// unlock.
    pub(super) fn begin(lease: &'a Lease, unsent: &mut Unsent) -> Self {
        unsent.rounds += 1;
        Self(lease)
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        let mut inner = self.0.inner();
        inner.unsent.rounds -= 1;
        if inner.unsent.rounds > 0 || !inner.unsent.is_awaited {
            return;
        }

        inner.unsent.is_awaited = false;
        drop(inner);
        self.0.notify_watchers();
    }
}

/// Completes when no other thread is about to send an earlier description.
async fn earlier_descriptions_sent(lease: &Lease) {
    let is_sent = || {
        let unsent = &mut lease.inner().unsent;
        unsent.is_awaited = unsent.rounds > 0;
        !unsent.is_awaited
    };
    lease.until_true(is_sent).await;
}

/// Stores the caller's description if the caller is the lease's first holder. Another waiter may
/// have acquired the lease on its behalf, with a different description.
pub(super) async fn describe_first_holder(lease: &Arc<Lease>, options: &HoldOptions) {
    {
        // A handoff should not cost a request, so a later holder's description is sent with the
        // next extension.
        let mut inner = lease.inner();
        if inner.machine.hold() > 0 || inner.info.text == options.info.text {
            return;
        }
        inner.info.text.clone_from(&options.info.text);
    }

    // Ask for only half a TTL: the keys usually have more than that left, so their expiry does not
    // change and waiters are not woken. If the extension fails, the next renewal stores the
    // description.
    earlier_descriptions_sent(lease).await;
    let _ = lease.extend(Length::HalfTtl, RequestKind::FollowUp).await;
}

impl HoldHandle {
    /// Changes the holder's description on the nodes.
    pub(crate) async fn describe(&self, text: Arc<str>) -> Result<(), ExtendError> {
        self.may_extend()?;

        self.set_text(text);
        earlier_descriptions_sent(&self.lease).await;

        // Send the description with an extension. Half a TTL usually leaves the expiry unchanged,
        // so waiters are not woken.
        self.extend(Length::HalfTtl).await?;
        Ok(())
    }

    /// Sets the text that the next extension sends, unless the lease was handed off meanwhile.
    fn set_text(&self, text: Arc<str>) {
        let mut inner = self.lease.inner();
        if self.number == inner.machine.hold() {
            inner.info = inner.info.with_text(text);
        }
    }
}
