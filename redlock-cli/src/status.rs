//! `redlock status`: shows the nodes, and who holds which lock.

pub(crate) mod json;
pub(crate) mod table;

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;

use redlock::{LockName, LockView};

use crate::exit::{self, CliError};
use crate::source::LockSource;
use crate::terminal;

/// Show every node, and who holds a lock
///
/// The first lines say whether locks can be acquired now. If not, they name the nodes that prevent it, and say why and until when. For each
/// NAME, it shows who holds the lock and for how long, according to the holder. Without a NAME, it shows only the nodes. Nothing is changed,
/// and no lock is taken.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. The configuration also sets the prefix of the keys.

Examples:
  redlock status
  redlock status invoice:42 nightly
  redlock status --json invoice:42

Exit codes: 0 a quorum of nodes has answered, 64 usage, 69 no quorum has answered (what is known is printed), \
78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// The locks to look at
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

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let names = self.names.iter().map(|name| LockName::new(name.as_bytes()));
        let names: Vec<_> =
            names.collect::<Result<_, _>>().map_err(|error| CliError::Usage(error.to_string()))?;
        let view = self.source.builder()?.view(&names).await?;
        let mut out = std::io::stdout();
        let text = if self.json { json::render(&view) } else { table::render(&view, terminal::width(&out)) };
        // Errors of printing are ignored: a reader that has gone (`| head`) does not change the exit code.
        let _ = out.write_all(text.as_bytes());
        if view.has_quorum() && view.locks.iter().all(LockView::is_known) {
            return Ok(ExitCode::SUCCESS);
        }
        Err(CliError::Unavailable(format!(
            "no quorum: {} of {} nodes reached, {} are needed",
            view.reached(),
            view.quorum.nodes(),
            view.quorum.size()
        )))
    }
}
