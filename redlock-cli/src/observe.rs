//! `redlock observe`: prints a line whenever the leader changes.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use redlock::{Leader, Observation};
use serde_json::{Value, json};

use crate::duration::millis;
use crate::exit::{self, CliError};
use crate::source::LockSource;

/// Show who leads, with a line for every change
///
/// The first line shows the present state. Each line is a leader with its epoch and the text of --value, or that there is no leader, or
/// that this process is disconnected. Disconnected means that no majority of the nodes answers; the last leader may still lead. A leader that
/// has died is shown until its lock has expired.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES.

Examples:
  redlock observe --config etc/etc.toml scheduler
  redlock observe --json scheduler | jq -r .value

With --json, each line is an object. `redlock man observe` describes it.

Exit codes: 64 usage, 78 the configuration is wrong or missing

It runs until it is ended.")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Print a JSON object a line
    #[arg(long)]
    json: bool,
    /// The name of the election
    #[arg(value_name = "NAME")]
    name: OsString,
}

/// Runs until it is ended, or nobody reads its output any more.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.observe())
}

impl Args {
    async fn observe(&self) -> Result<ExitCode, CliError> {
        let locks = self.source.builder()?.start_without_quorum().build().await?;
        let observer = locks.election(self.name.as_bytes()).observe();
        let mut observer = observer.map_err(|error| CliError::Usage(error.to_string()))?;
        loop {
            let observation = observer.next().await;
            let line = if self.json { object(&observation).to_string() } else { sentence(&observation) };
            let mut stdout = io::stdout().lock();
            if writeln!(stdout, "{line}").and_then(|()| stdout.flush()).is_err() {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
}

fn sentence(observation: &Observation) -> String {
    match observation {
        Observation::Leader(leader) => format!("leader: {leader}"),
        Observation::NoLeader => "no leader".to_owned(),
        Observation::Disconnected(why) => format!("disconnected: {why}"),
        other => format!("{other:?}"),
    }
}

fn object(observation: &Observation) -> Value {
    let at = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
    match observation {
        Observation::Leader(Leader { candidate, epoch, value, holder, .. }) => json!({
            "event": "leader",
            "at_ms": at,
            "candidate": candidate.as_str(),
            "epoch": epoch.get(),
            "value": value,
            "host": Some(&holder.host).filter(|host| !host.is_empty()),
            "pid": holder.pid,
            "since_ms": holder.since,
        }),
        Observation::NoLeader => json!({ "event": "no_leader", "at_ms": at }),
        Observation::Disconnected(why) => {
            json!({ "event": "disconnected", "at_ms": at, "error": why.to_string() })
        }
        other => json!({ "event": format!("{other:?}"), "at_ms": at }),
    }
}
