//! The reaction to work that outlives its leadership.

use std::sync::Arc;
use std::time::Duration;

use crate::env::{Env, abort_after, catch_panic, spawn_callback, write_to_stderr};
use crate::telemetry::log;
use crate::{FencingToken, LockName, LostReason};

/// A leadership was lost and another leader may have begun, but its work is still running: see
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
        // Limit the wait for the log, because the next leader can begin once the drift allowance
        // has passed.
        let log_wait = log::OVERRUN_WAIT.min(drift_allowance / 2);
        let Self::Call(hook) = self else { return abort(&overrun, log_wait, env).await };

        spawn_callback(
            env,
            Box::new(move || {
                log::flush_within(log_wait);
                catch_panic(|| hook(&overrun));
            }),
        );
    }
}

/// Aborts the process within `log_wait`. Also writes the reason to stderr, because a non-blocking
/// logger loses its last lines on abort.
async fn abort(overrun: &Overrun, log_wait: Duration, env: &dyn Env) {
    let deadline = env.now().saturating_add(log_wait);
    let Overrun { name, epoch, reason } = overrun;
    let line = format!(
        "redlock: aborting, because the work of the leader of {:?} (epoch {epoch}) has not ended with its leadership: \
         {reason}\n",
        name.to_string()
    );

    // Prefer to write the line from this thread, because on a busy machine a helper thread could
    // start too late. Since stderr may block, that is safe only if another thread aborts at the
    // deadline.
    let may_block = abort_after(log_wait).is_ok();
    if may_block {
        write_to_stderr(&line);
    }

    spawn_callback(
        env,
        Box::new(move || {
            if !may_block {
                write_to_stderr(&line);
            }
            log::flush_within(log_wait);
            std::process::abort();
        }),
    );

    // As a last resort, abort from here. All helper threads may be stuck, and the process may be
    // unable to start new ones.
    env.sleep_until(deadline).await;
    std::process::abort();
}
