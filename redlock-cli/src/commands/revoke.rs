//! `redlock revoke`: makes the holder of a lock stop.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use redlock::{BuildError, FencingToken, Holding, LockName, Locks, RevokeError};
use tokio::task::JoinSet;

use crate::exit::{self, CliError};
use crate::log;
use crate::parse::Lenient;
use crate::source::LockSource;
use crate::{names, output, permits};

/// Tell the holder of a lock to stop, and wait until the lock has ended
///
/// Use this on a hung holder when you cannot log in to its machine. It loses the lock at its next
/// renewal: `redlock run` then stops its command, and a program that uses the library is notified.
/// Nobody else gets the lock before the holder's validity has ended, so this takes up to a TTL and
/// any takeover delay. If more than a minute and more than three times --ttl is left, the holder is
/// notified, but the command does not wait.
///
/// On a shared lock, all current readers are revoked. New readers can still join.
///
/// A dead holder's lock expires by itself, and only --force speeds that up.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES.

Examples:
  redlock revoke nightly
  redlock revoke --slot 2 import
  redlock revoke --force --token 17 migration

Exit codes: 0 the lock was revoked and has ended, or nobody held it, 1 its holder has another --token, or uses another library and cannot be notified, 64 usage, \
69 too few nodes can revoke the lock or confirm its end, 75 it was revoked but has not ended yet, \
78 the configuration is wrong or missing, or a store cannot revoke (ZooKeeper)")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Revoke the semaphore permit in this slot; `redlock list` shows the slots
    #[arg(long, value_name = "NUMBER", value_parser = Lenient(clap::value_parser!(u32)))]
    slot: Option<u32>,
    /// Free the lock even within a long step or takeover delay; make sure first that the holder's
    /// work has stopped
    ///
    /// The holder is revoked as usual. redlock then waits until its validity must have ended, and
    /// frees the lock. That takes the holder's maxExpiration (30 s by default).
    #[arg(long)]
    force: bool,
    /// Revoke only the holder with this fencing token; `redlock status` shows it
    #[arg(long, value_name = "NUMBER", requires = "force", value_parser = Lenient(clap::value_parser!(u64).range(1..)))]
    token: Option<u64>,
    /// The name of the lock
    #[arg(value_name = "NAME")]
    name: OsString,
}

/// Revokes the lock, and prints the result.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let name = self.lock_name().map_err(|error| CliError::Usage(error.to_string()))?;
        let builder = self.source.builder()?;
        let locks = match builder.clone().build().await {
            // Fewer nodes than a quorum may be enough to stop a holder.
            Err(BuildError::NoQuorum { .. } | BuildError::Preflight { .. }) => {
                builder.start_without_quorum().build().await?
            }
            built => built?,
        };

        // The holder is read only for the messages.
        let holding = locks.look(&name).await.ok().and_then(|view| view.holder());
        let can_revoke = locks.nodes().iter().all(|node| node.abilities().can_revoke);
        if let Some(holding) = holding.as_ref().filter(|_| can_revoke) {
            self.announce(&name, holding);
        }

        let revoked = match self.token.and_then(FencingToken::new) {
            Some(token) => locks.force_revoke_token(&name, token).await,
            None if self.force => locks.force_revoke(&name).await,
            None => locks.revoke(&name).await,
        };
        match revoked {
            Ok(Some(_)) if holding.is_some_and(|holding| holding.readers > 0) => {
                output::line("revoked: these readers no longer hold the lock, but new ones may have joined");
            }
            Ok(Some(_)) => output::line("revoked: the lock has ended"),
            Ok(None) => self.report_no_holder(&locks, &name).await?,
            Err(error @ (RevokeError::TooLong { .. } | RevokeError::UnknownValidity { .. })) => {
                log::warn(error);
                return Ok(exit::TRY_LATER.into());
            }
            Err(error @ RevokeError::OtherHolder { .. }) => {
                return Err(CliError::Other(self.source.complete_advice(error)));
            }
            Err(error) => return Err(to_cli_error(error)),
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Says whom the command is about to revoke, and what it then waits for.
    fn announce(&self, name: &LockName, holding: &Holding) {
        let name = permits::readable_name(name);
        if !self.force && holding.why().is_some() {
            return log::info(format_args!("{name} is {}", self.source.complete_advice(holding)));
        }
        if !self.force {
            let whom = if holding.readers > 1 { "them" } else { "it" };
            return log::info(format_args!("{name} is {holding}; telling {whom} to stop"));
        }

        let holder = holding.who().unwrap_or_else(|| "an unidentified client".to_owned());
        let state = if holding.is_revoked { "was revoked by" } else { "is held by" };
        log::info(format_args!(
            "{name} {state} {holder}; --force waits for the end of the holder's validity"
        ));
    }

    /// Reports that there was nothing to revoke, and where the user's holder may be instead.
    async fn report_no_holder(&self, locks: &Locks, name: &LockName) -> Result<(), CliError> {
        if self.slot.is_some() {
            output::line(format_args!(
                "nobody holds the lock {}; `redlock list` shows what is held",
                permits::readable_name(name)
            ));
        } else {
            refuse_semaphore(locks, name).await?;
            output::line("nobody holds the lock");
        }

        self.source.report_prefix();
        Ok(())
    }

    /// The name of the lock, or with `--slot` that of the permit.
    fn lock_name(&self) -> Result<LockName, redlock::InvalidName> {
        let name = LockName::new(self.name.as_bytes())?;
        names::warn_if_damaged(&name);

        match self.slot {
            Some(slot) => name.with_slot(slot),
            None => Ok(name),
        }
    }
}

/// An error if permits of a semaphore with this name are in use: the user means one of those.
async fn refuse_semaphore(locks: &Locks, name: &LockName) -> Result<(), CliError> {
    let inspections: JoinSet<_> = permits::names(name).map(|permit| locks.look(permit)).collect();
    let in_use = inspections.join_all().await.into_iter().flatten().filter(permits::is_in_use);
    let slots: BTreeSet<u32> = in_use.filter_map(|view| Some(view.name.permit()?.1)).collect();
    if slots.is_empty() {
        return Ok(());
    }
    let options = slots.iter().map(|slot| format!("--slot {slot}")).collect::<Vec<_>>().join(" or ");
    Err(CliError::Usage(format!("nothing was revoked: {name} is a semaphore in use; add {options}")))
}

fn to_cli_error(error: RevokeError) -> CliError {
    let message = error.to_string();
    match error {
        RevokeError::InvalidName(_) => CliError::Usage(message),
        RevokeError::Unsupported { .. } => CliError::Misconfigured(message),
        RevokeError::TooFewNodes { nodes, .. } | RevokeError::Unconfirmed { nodes, .. } => {
            CliError::of_nodes(&nodes, message)
        }
        _ => CliError::Other(message),
    }
}
