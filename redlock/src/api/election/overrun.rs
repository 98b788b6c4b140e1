//! The reaction to work that outlives its leadership.

use std::sync::Arc;
use std::time::Duration;

use crate::env::{Env, catch_panic, spawn_callback};
use crate::telemetry::log;
use crate::{FencingToken, LockName, LostReason};

/// A leadership was lost and its validity has ended, but its work has not: see
/// [`Election::on_overrun`](crate::Election::on_overrun).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Overrun {
    /// The election.
    pub name: LockName,
    /// The leadership's epoch.
    pub epoch: FencingToken,
    /// Why it was lost.
    pub reason: LostReason,
}

#[derive(Clone)]
pub(super) enum OnOverrun {
    Call(Arc<dyn Fn(&Overrun) + Send + Sync>),
    Abort,
}

impl OnOverrun {
    /// Reacts on a helper thread, because the hook and the log may block.
    pub(super) async fn react(self, overrun: Overrun, drift_allowance: Duration, env: &dyn Env) {
        let must_abort = matches!(self, Self::Abort);

        // The next leader can begin when the allowance has passed.
        let log_wait = log::OVERRUN_WAIT.min(drift_allowance / 2);
        spawn_callback(
            env,
            Box::new(move || {
                log::flush_within(log_wait);
                match self {
                    Self::Call(hook) => _ = catch_panic(|| hook(&overrun)),
                    Self::Abort => std::process::abort(),
                }
            }),
        );

        // All helper threads may be stuck, in a process that can start no more.
        if must_abort {
            env.sleep_until(env.now().saturating_add(log_wait)).await;
            std::process::abort();
        }
    }
}
