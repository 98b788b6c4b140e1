//! `redlock run --retry-failed`.

use redlock::Held;

use crate::exit::CliError;
use crate::supervise::{EndReason, FrontLink, Outcome};

#[derive(Debug, clap::Args)]
pub(super) struct RetryArgs {
    /// Give the --once-per period back if the command fails, so that the next call runs it again
    ///
    /// A command has failed if it cannot be started, dies of a signal, reaches --max-time, loses
    /// the lock, has a process that needs SIGKILL, or exits with a code other than 0. One that
    /// handles your SIGTERM and exits with 0 has succeeded. redlock gives the period back before it
    /// releases the lock, and does not rerun the command itself. If too few nodes reply, it warns
    /// that the result is unknown. The exit code stays the same.
    #[arg(long, requires = "once_per")]
    retry_failed: bool,
}

impl RetryArgs {
    /// Ends the period of a failed command, if `--retry-failed` is given.
    ///
    /// Call it before the release. An error as the `outcome` means that the command was not
    /// started.
    pub(super) async fn give_back_if_failed(
        &self,
        held: &Held,
        outcome: &Result<Outcome, CliError>,
        front: &mut FrontLink,
        verbose: bool,
    ) {
        if !self.retry_failed || outcome.as_ref().is_ok_and(has_succeeded) {
            return;
        }
        if outcome.as_ref().is_ok_and(|outcome| outcome.has_survivors) {
            // The lock is lost, so only the period keeps a second run out.
            front.warn(format!(
                "{} is not due for a retry, because the command is still running",
                held.name()
            ));
            return;
        }

        match held.give_back_period().await {
            Ok(()) if verbose => {
                front.info(format!("the period of {} was reset, so the job is due again", held.name()))
            }
            Ok(()) => {}
            Err(error) => front.warn(format!(
                "{error}; check with `redlock status`, and use `redlock reset` if the job is not due"
            )),
        }
    }
}

/// Many commands exit with 0 when they are stopped because the lock is lost. Their work is not
/// done.
fn has_succeeded(outcome: &Outcome) -> bool {
    outcome.exit_code == 0 && !matches!(outcome.reason, EndReason::LockLost(_))
}
