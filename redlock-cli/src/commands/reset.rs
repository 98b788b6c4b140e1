//! `redlock reset`: ends the period of a job.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::time::Duration;

use redlock::{AcquireError, LockName};

use crate::exit::{self, CliError};
use crate::names;
use crate::self_deadlock::warn_of_self_deadlock;
use crate::source::{LockSource, SHUTDOWN_TIMEOUT};
use crate::{duration, output};

/// Let a `run --once-per` job run again before its period ends
///
/// Briefly takes the lock, so a job that is still running is not reset. A quorum of nodes is
/// enough.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES.

Examples:
  redlock reset nightly
  redlock reset -w 10m nightly

Exit codes: 0 the job is due now, 1 the lock is held, 64 usage, 69 too few nodes can be reached, \
78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// How long to wait for the lock: 30s, 10m; a plain number is seconds
    #[arg(short, long, value_name = "SECS", default_value = "5", value_parser = duration::parse)]
    wait: Duration,
    /// The name of the lock
    #[arg(value_name = "NAME")]
    name: OsString,
}

pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let name = LockName::new(self.name.as_bytes()).map_err(|error| CliError::Usage(error.to_string()))?;
        names::warn_if_damaged(&name);

        let locks = self.source.builder()?.unlimited_retries().build().await?;
        let lock = locks.lock(&name).description("redlock reset");
        let lock = if self.wait.is_zero() { lock.retries(0) } else { lock.wait_at_most(self.wait) };

        warn_of_self_deadlock(&locks, &name, false, "reset it after that run has ended").await;
        let ended = lock.reset_period().await;
        locks.shutdown(SHUTDOWN_TIMEOUT).await;

        match ended {
            Ok(Some(period)) => output::line(format_args!("{name} is due now (was: {period})")),
            Ok(None) => output::line(format_args!(
                "{name} was already due, or has never run; `redlock list` shows the jobs that are not due"
            )),
            Err(AcquireError::Busy { holder: Some(holding), .. }) => {
                let holding = self.source.complete_advice(holding);
                return Err(CliError::Other(format!(
                    "{name} was not reset, because it is {holding}; wait for the job with --wait, or stop it \
                     with `redlock revoke`"
                )));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(ExitCode::SUCCESS)
    }
}
