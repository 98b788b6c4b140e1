//! Delays the exit of a holder whose command has failed.

use std::env;

use redlock::Instant;

use super::front_link::FrontLink;
use super::lease::Lease;
use crate::environment::LOCK_NAME;

/// Keeps this process alive until the keys that it has left are gone. A supervisor's pause before
/// the restart would otherwise pass while they still exist, and without a wait queue the new
/// process could then win ahead of a healthy standby.
pub(crate) async fn delay_exit(lease: Lease<'_>, front: &mut FrontLink) {
    // An outer `redlock` would keep its own lock during the wait.
    if env::var_os(LOCK_NAME).is_some() {
        return;
    }

    let Some(expiry) = lease.kept_until() else { return };
    let time = expiry.saturating_since(Instant::now());
    front.info(format!(
        "exiting within {time:.1?}, when the lock has expired, so that a standby can take over"
    ));

    // A request to stop only ends the wait. The exit code still reports how the command has ended.
    let _ = front.unless_interrupted(|| lease.keys_gone()).await;
}
