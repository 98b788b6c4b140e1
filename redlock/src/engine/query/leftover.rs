//! Waits until the keys that a hold has left on the nodes are gone.

use std::time::Duration;

use super::inspect::{LockView, inspect};
use crate::engine::hold::lease::HoldHandle;
use crate::node::OwnerId;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Completes when the nodes show that the keys are gone, or else at [`HoldHandle::kept_until`].
/// That estimate alone can be a TTL late, because it assumes that failed renewals have taken
/// effect.
pub(crate) async fn keys_gone(hold: &HoldHandle) {
    tokio::select! {
        biased;
        () = hold.expiry_passed() => {}
        () = poll_until_gone(hold) => {}
    }
}

async fn poll_until_gone(hold: &HoldHandle) {
    let lease = &hold.lease;

    // The keys outlast the validity, so there is no need to ask before it ends.
    let mut poll_at = hold.valid_until();
    loop {
        lease.env().sleep_until(poll_at).await;

        let view = inspect(&lease.driver, lease.name.clone(), lease.node_timeout).await;
        if shows_them_gone(&view, OwnerId::from(&lease.owner)) {
            return;
        }
        poll_at = lease.now().saturating_add(POLL_INTERVAL);
    }
}

/// Whether the lock is free, or has a new holder. Missing replies show neither.
fn shows_them_gone(view: &LockView, owner: OwnerId) -> bool {
    if view.is_held_by(owner) {
        return false;
    }

    view.has_free_quorum() || view.holder().is_some_and(|holder| !holder.is_revoked)
}
