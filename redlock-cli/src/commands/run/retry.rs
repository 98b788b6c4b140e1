//! `redlock run --retry-failed`.

use redlock::{Held, Lock};

use crate::supervise::{EndReason, Ending, FrontLink, Outcome};

#[derive(Debug, clap::Args)]
pub(super) struct RetryArgs {
    /// Count the --once-per period only if the command succeeds, so that the next call retries a
    /// failed one
    ///
    /// A command has failed if it cannot be started, dies of a signal or with its machine, reaches
    /// --max-time, loses the lock, leaves work behind that has to be stopped, has a process that
    /// needs SIGKILL, or exits with a code other than 0. One that handles your SIGTERM and exits
    /// with 0 has succeeded. redlock records the success before it releases the lock, and does not
    /// rerun the command itself. If too few nodes reply for several seconds, it warns that the job
    /// may run again. The exit code stays the same.
    #[arg(long, requires = "once_per")]
    retry_failed: bool,
}

impl RetryArgs {
    pub(super) fn apply(&self, lock: Lock) -> Lock {
        if self.retry_failed { lock.retry_failed() } else { lock }
    }

    /// Records the period of a command that must not be retried. Call it before the release.
    pub(super) async fn record(&self, held: &Held, outcome: &Outcome, front: &mut FrontLink, verbose: bool) {
        if !self.retry_failed {
            return;
        }

        // Processes that survive will outlive the lock, so only the period keeps a second run out.
        let name = held.name();
        if !has_succeeded(outcome) && outcome.ending != Ending::Expire {
            if verbose {
                front.info(format!("{name} has failed, so the job is still due"));
            }
            return;
        }

        match held.mark_succeeded().await {
            Ok(()) if outcome.ending == Ending::Expire => {
                front.warn(format!("{name} is not due for a retry, because the command is still running"));
            }
            Ok(()) => {}
            Err(error) => front.warn(format!("{error}; the job may run again in this period")),
        }
    }
}

/// Many commands exit with 0 when they are stopped because the lock is lost. Their work is not
/// done.
fn has_succeeded(outcome: &Outcome) -> bool {
    outcome.exit_code == 0 && !matches!(outcome.reason, EndReason::LockLost(_))
}
