//! `redlock list`: shows all locks that somebody holds.

use std::io::Write as _;
use std::process::ExitCode;

use redlock::{LockName, LockView};
use serde_json::json;

use crate::exit::{self, CliError};
use crate::source::LockSource;
use crate::status;
use crate::status::table::{align, readable};

/// Show all locks that somebody holds
///
/// Each line is a lock with its holder, how long it has held the lock, and how long the nodes keep the lock if it is not renewed. Nothing is
/// changed, and no lock is taken. A lock that is taken or released meanwhile may be missing, or shown.
///
/// On Redis the ACL user needs the right +scan, which nothing else needs. memcached cannot list its locks. With an empty prefix, Redis and etcd
/// list only locks with fencing tokens.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. The configuration also sets the \
prefix of the keys.

Examples:
  redlock list
  redlock list --json | jq -r '.locks[].name'

Exit codes: 0 all locks are listed, 64 usage, 69 too few nodes have listed theirs, 78 the configuration is wrong or missing, or a \
store cannot list its locks")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Print one JSON object, which `redlock man list` describes
    #[arg(long)]
    json: bool,
}

/// Prints the locks.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let locks = self.source.builder()?.start_without_quorum().build().await?;
        let held = locks.list().await.map_err(|error| {
            let message = error.to_string();
            match error.nodes.iter().any(|node| !node.kind.is_transient()) {
                true => CliError::Misconfigured(message),
                false => CliError::Unavailable(message),
            }
        })?;
        let text = if self.json {
            format!("{:#}\n", json!({ "locks": held.iter().map(status::json::summary).collect::<Vec<_>>() }))
        } else {
            table(&held)
        };
        // A reader that has gone (`| head`) does not change the exit code.
        let _ = std::io::stdout().write_all(text.as_bytes());
        Ok(ExitCode::SUCCESS)
    }
}

fn table(held: &[LockView]) -> String {
    if held.is_empty() {
        return "No lock is held.\n".to_owned();
    }
    let heading = ["LOCK", "FOR", "LEFT", "HOLDER"].map(str::to_owned).to_vec();
    let rows = held.iter().filter_map(|lock| {
        let holding = lock.holder()?;
        let holder = holding.holder.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string);
        Some(vec![
            readable_name(&lock.name),
            holding.held_for.map(readable).unwrap_or_default(),
            holding.remaining.map_or_else(|| "no end".to_owned(), readable),
            if holding.is_revoked { format!("revoked by {holder}") } else { holder },
        ])
    });
    align(&std::iter::once(heading).chain(rows).collect::<Vec<_>>())
}

/// A permit is shown as its semaphore and its slot.
fn readable_name(name: &LockName) -> String {
    name.permit().map_or_else(|| name.to_string(), |(semaphore, slot)| format!("{semaphore} (slot {slot})"))
}
