//! `redlock revoke`: tells the holder of a lock to stop.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use redlock::{LockName, RevokeError};

use crate::exit::{self, CliError};
use crate::source::LockSource;

/// Tell the holder of a lock to stop, and wait until the lock has ended
///
/// For a holder that hangs, on a machine that nobody can log in to. It loses the lock at its next renewal: `redlock run` then ends its command,
/// and a program that uses the library is told so. Nobody else gets the lock before the time that the holder was promised has passed, so this
/// takes up to a TTL.
///
/// A holder that is dead renews nothing anyway: its lock ends by itself, and no earlier by this. A holder with version 0.1 of redlock cannot
/// renew the lock any more, and stops when it ends.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES.

Examples:
  redlock revoke nightly
  redlock revoke --slot 2 import

Exit codes: 0 the lock was revoked and has ended, or nobody held it, 1 its holder uses another library, which cannot be told, 64 usage, \
69 not revoked: too few nodes can be reached, 78 the configuration is wrong or missing, or a store cannot revoke (ZooKeeper)")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Revoke the permit of a semaphore that has this slot; `redlock list` shows them
    #[arg(long, value_name = "NUMBER")]
    slot: Option<u32>,
    /// The name of the lock
    #[arg(value_name = "NAME")]
    name: OsString,
}

/// Revokes, and says what came of it.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let usage = |error: redlock::InvalidName| CliError::Usage(error.to_string());
        let name = LockName::new(self.name.as_bytes()).map_err(usage)?;
        let name = self.slot.map_or(Ok(name.clone()), |slot| name.with_slot(slot)).map_err(usage)?;
        let locks = self.source.builder()?.start_without_quorum().build().await?;
        if let Some(holding) = locks.look(&name).await.ok().and_then(|view| view.holder()) {
            exit::say(format_args!("{name} is {holding}; telling it to stop"));
        }
        match locks.revoke(&name).await {
            Ok(Some(_)) => println!("revoked: the lock has ended"),
            Ok(None) => println!("nobody holds the lock"),
            Err(error) => return Err(of(error)),
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn of(error: RevokeError) -> CliError {
    let message = error.to_string();
    match error {
        RevokeError::InvalidName(_) => CliError::Usage(message),
        RevokeError::Unsupported { .. } => CliError::Misconfigured(message),
        RevokeError::TooFewNodes { .. } => CliError::Unavailable(message),
        _ => CliError::Other(message),
    }
}
