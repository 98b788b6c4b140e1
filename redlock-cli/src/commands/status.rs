//! `redlock status`: shows the nodes, and who holds which lock.

mod json;
mod table;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use redlock::{FleetView, LockName, LockView, Occupancy};

use crate::exit::{self, CliError};
use crate::names;
use crate::output;
use crate::periods;
use crate::permits;
use crate::source::LockSource;
use crate::terminal;

/// Show every node, and who holds a lock
///
/// The first lines show whether locks can be acquired now, and if not, which nodes prevent it, why,
/// and until when. For each NAME, the command shows who holds the lock and for how long, as
/// reported by the holder. Without a NAME, it shows only the nodes. It is read-only and does not
/// take any lock.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. The configuration also sets the key prefix.

Examples:
  redlock status
  redlock status invoice:42 nightly
  redlock status --json invoice:42

Exit codes: 0 a quorum of nodes has replied, 64 usage, 69 no quorum has replied or the holder of a NAME is unknown \
(what is known is printed), \
78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// The locks, semaphores or elections to inspect
    #[arg(value_name = "NAME")]
    names: Vec<OsString>,
    /// Print one JSON object, which `redlock man status` describes
    #[arg(long)]
    json: bool,
}

/// Prints the nodes and locks.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

/// Fails without a quorum, or if the state of a lock or of the periods is unknown.
fn require_complete(view: FleetView) -> Result<(), CliError> {
    if !view.has_quorum() {
        return Err(CliError::Unavailable(format!(
            "no quorum: {} of {} node{} reached, {} needed",
            view.reached(),
            view.quorum.nodes(),
            if view.quorum.nodes() == 1 { "" } else { "s" },
            view.quorum.size()
        )));
    }

    if let Some(lock) = view.locks.iter().find(|lock| lock.occupancy() == Occupancy::Unknown) {
        let name = permits::readable_name(&lock.name);
        return Err(CliError::Unavailable(format!("the nodes cannot tell whether {name} is held")));
    }

    view.periods.map_err(periods::error)?;
    Ok(())
}

/// Whether nobody holds this lock, or a permit of a semaphore with its name.
fn is_unused(lock: &LockView, view: &FleetView) -> bool {
    let mut permits = view.locks.iter().filter_map(|other| other.name.permit());
    lock.is_held_by_nobody() && !permits.any(|(semaphore, _)| semaphore == lock.name)
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let names = self.names.iter().map(|name| LockName::new(name.as_bytes()));
        let names: Vec<_> =
            names.collect::<Result<_, _>>().map_err(|error| CliError::Usage(error.to_string()))?;
        names.iter().for_each(names::warn_if_damaged);

        // Each name may be a semaphore. All its possible permits are inspected, and those in use
        // are shown.
        let all: Vec<_> = names.iter().cloned().chain(names.iter().flat_map(permits::names)).collect();
        let mut view = self.source.builder()?.view(&all).await?;
        let slots = view.locks.split_off(names.len());
        view.locks.extend(slots.into_iter().filter(permits::is_in_use));

        if self.json {
            output::print(json::render(&view, &self.source));
        } else {
            self.print_tables(&view);
        }

        require_complete(view)?;
        Ok(ExitCode::SUCCESS)
    }

    fn print_tables(&self, view: &FleetView) {
        let stdout = std::io::stdout();
        let has_unused_name = view.locks.iter().any(|lock| is_unused(lock, view));
        let note = if has_unused_name { self.source.prefix_note(&stdout) } else { None };

        output::print(table::render(view, &self.source, note.as_deref(), terminal::width(&stdout)));
        output::print(periods::table(view.periods.as_deref().unwrap_or_default()));
    }
}
