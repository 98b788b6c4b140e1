//! The reaction to work that outlives its leadership.

use std::sync::Arc;

use crate::env::{Env, catch_panic};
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
    pub(super) async fn react(self, overrun: Overrun, env: &dyn Env) {
        let must_abort = matches!(self, Self::Abort);

        env.spawn_blocking(Box::new(move || {
            log::flush_within(log::OVERRUN_WAIT);
            match self {
                Self::Call(hook) => _ = catch_panic(|| hook(&overrun)),
                Self::Abort => std::process::abort(),
            }
        }));

        // All helper threads may be stuck, in a process that can start no more.
        if must_abort {
            env.sleep_until(env.now().saturating_add(log::OVERRUN_WAIT)).await;
            std::process::abort();
        }
    }
}
