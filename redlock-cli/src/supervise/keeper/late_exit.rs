//! Delays the exit of a holder whose keys have stayed on the nodes.

use std::env;

use redlock::{ExtendError, Held, Instant};

use super::front_link::FrontLink;
use crate::environment::LOCK_NAME;

/// The release of a lock that the library has put off. That happens within the stop margin, and
/// within the minimum hold time of a lock with a long takeover delay.
pub(crate) struct DelayedRelease<'a> {
    held: &'a Held,
    at: Instant,
}

impl<'a> DelayedRelease<'a> {
    /// Returns `None` if the lock was released, or is left to expire. Its keys then stay beyond both
    /// the validity and the minimum hold time.
    pub(crate) fn of(held: &'a Held, min_hold_end: Option<Instant>) -> Option<Self> {
        let latest = held.valid_until().max(min_hold_end.unwrap_or_default());
        let at = held.kept_until().filter(|&at| at <= latest)?;
        Some(Self { held, at })
    }

    /// Says when the lock will be released. `outage` is the error of its latest renewal, if that has
    /// failed.
    pub(crate) fn report(&self, outage: Option<&ExtendError>, verbose: bool, front: &mut FrontLink) {
        let time = self.at.saturating_since(Instant::now());
        match outage {
            Some(error) => {
                front.warn(format!(
                    "the lock is kept for {time:.1?}, and may then stay until it expires: {error}"
                ));
            }
            None if verbose => front.info(format!("the lock is kept for {time:.1?}, and then released")),
            None => {}
        }
    }

    /// Waits for the release. If this process exited first, the keys could stay for much longer.
    pub(crate) async fn wait(self, front: &mut FrontLink) {
        // A request to stop only ends the wait.
        let _ = front.unless_interrupted(|| self.held.keys_gone()).await;
    }
}

/// Keeps this process alive until the keys that it has left are gone. A supervisor's pause before
/// the restart would otherwise pass while they still exist, and without a wait queue the new
/// process could then win ahead of a healthy standby.
pub(crate) async fn delay_exit(held: &Held, front: &mut FrontLink) {
    // An outer `redlock` would keep its own lock during the wait.
    if env::var_os(LOCK_NAME).is_some() {
        return;
    }

    let Some(expiry) = held.kept_until() else { return };
    let time = expiry.saturating_since(Instant::now());
    front.info(format!(
        "exiting within {time:.1?}, when the lock has expired, so that a standby can take over"
    ));

    // A request to stop only ends the wait. The exit code still reports how the command has ended.
    let _ = front.unless_interrupted(|| held.keys_gone()).await;
}
