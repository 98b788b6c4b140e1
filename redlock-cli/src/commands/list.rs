//! `redlock list`: shows all locks that are held.

use std::process::ExitCode;

use redlock::{Holding, LockView};
use serde_json::json;

use crate::duration::readable;
use crate::exit::{self, CliError};
use crate::lock_json;
use crate::log;
use crate::output;
use crate::periods;
use crate::permits::readable_name;
use crate::source::LockSource;
use crate::table::align;

/// List all held locks
///
/// Each line shows a lock, its holder, how long it has been held, and how long it will last without
/// renewal. If the holder is gone, the line says what keeps the lock. The command is read-only and does not take any lock. Locks that are acquired or
/// released meanwhile may or may not appear. A shared lock has one line per reader. A second table
/// shows the --once-per jobs that are not yet due.
///
/// On Redis the ACL user needs the +scan permission, which locking itself does not require.
/// memcached cannot list its locks. With an empty prefix, Redis and etcd list only locks with
/// fencing tokens.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. The configuration also sets the \
key prefix.

Examples:
  redlock list
  redlock list --json | jq -r '.locks[].name'

Exit codes: 0 all locks are listed, 64 usage, 69 the list may be incomplete (what was found is printed), 78 the configuration is wrong or missing, or a \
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
        let inspector = self.source.builder()?.inspector().await?;
        let (listed, periods) = tokio::join!(inspector.list(), inspector.periods());

        // An incomplete list is printed too.
        let found = listed.as_ref().unwrap_or_else(|error| &error.found);
        if self.json {
            let locks: Vec<_> = found.iter().map(|lock| lock_json::summary(lock, &self.source)).collect();
            let periods = periods.as_deref().ok().map(periods::json);
            let document = json!({ "complete": listed.is_ok(), "locks": locks, "periods": periods });
            output::line(format_args!("{document:#}"));
        } else if !found.is_empty() {
            output::print(table(found, &self.source));
        } else if listed.is_ok() {
            output::line("No lock is held.");
            self.source.report_prefix();
        }

        match periods {
            Ok(periods) if !self.json => output::print(periods::table(&periods)),
            // The exit code says only whether all locks are listed.
            Err(error) if listed.is_ok() => log::warn(error),
            _ => {}
        }

        match listed {
            Ok(_) => Ok(ExitCode::SUCCESS),
            Err(error) => Err(CliError::of_nodes(&error.nodes, error.to_string())),
        }
    }
}

fn table(locks: &[LockView], source: &LockSource) -> String {
    let heading = ["LOCK", "FOR", "LEFT", "HOLDER"].map(str::to_owned).to_vec();
    align(
        &std::iter::once(heading).chain(locks.iter().flat_map(|lock| rows(lock, source))).collect::<Vec<_>>(),
    )
}

/// One row for the holder, or one for each reader.
fn rows(lock: &LockView, source: &LockSource) -> Vec<Vec<String>> {
    match lock.holder() {
        Some(holding) if holding.readers > 0 => {
            lock.readers().into_iter().map(|reader| row(lock, Some(reader), source)).collect()
        }
        holding => vec![row(lock, holding, source)],
    }
}

fn row(lock: &LockView, holding: Option<Holding>, source: &LockSource) -> Vec<String> {
    let name = readable_name(&lock.name);
    let Some(holding) = holding else {
        return [&name, "-", "-", "unknown, somebody may hold it"].map(str::to_owned).to_vec();
    };
    let role = match holding {
        Holding { is_revoked: true, .. } => "revoked by ",
        Holding { readers: 1.., .. } => "reader ",
        _ => "",
    };
    let holder = holding.who().unwrap_or_else(|| "-".to_owned());
    let why = source.explain(&holding).map(|why| format!(", {why}")).unwrap_or_default();

    vec![
        name,
        holding.held_for.map(readable).unwrap_or_default(),
        holding.remaining.map_or_else(|| "no end".to_owned(), readable),
        format!("{role}{holder}{why}"),
    ]
}
