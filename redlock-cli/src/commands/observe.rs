//! `redlock observe`: prints a line whenever the leader changes.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use redlock::{Leader, LeaderError, LockName, Observation};
use serde_json::{Value, json};

use crate::duration::millis;
use crate::exit::{self, CliError};
use crate::names;
use crate::output;
use crate::source::LockSource;

/// Show the leader, and print a line whenever it changes
///
/// The first line shows the current state. Each line shows a leader with its epoch and --value, or
/// reports that there is no leader or that the leader is not known. "disconnected" means that fewer
/// than a majority of the nodes reply. "unknown" means that a majority replies but cannot rule out
/// a leader, for example after a restart or during a change of the node set. In both cases the last
/// leader may still lead. A leader that has died is shown until its lock has expired.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES.

Examples:
  redlock observe --config etc/etc.toml scheduler
  redlock observe --once --json scheduler | jq -r .value

With --json, each line is an object. `redlock man observe` describes it.

Exit codes: 0 (with --once) there is a leader, 1 (with --once) there is none, 64 usage, 69 (with --once) the leader is \
not known, 78 the configuration is wrong or missing

Without --once it runs until it is stopped, or until nobody reads its output.")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Print the current state and exit
    #[arg(long)]
    once: bool,
    /// The name of the election
    #[arg(value_name = "NAME")]
    name: OsString,
}

/// Runs until it is stopped, or nobody reads its output any more.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.observe())
}

impl Args {
    async fn observe(&self) -> Result<ExitCode, CliError> {
        let name = LockName::new(self.name.as_bytes()).map_err(usage)?;
        names::warn_if_damaged(&name);

        let inspector = self.source.builder()?.inspector().await?;

        if self.once {
            let (observation, code) = match inspector.leader(&name).await {
                Ok(Some(leader)) => (Observation::Leader(leader), ExitCode::SUCCESS),
                Ok(None) => (Observation::NoLeader, ExitCode::FAILURE),
                Err(LeaderError::Disconnected(why)) => {
                    (Observation::Disconnected(why), exit::UNAVAILABLE.into())
                }
                Err(error) => return Err(usage(error)),
            };
            self.print(&observation);
            return Ok(code);
        }

        // The next change may never come, so a closed pipe must be noticed without a write.
        let mut observer = inspector.observe(&name).map_err(usage)?;
        while output::failure().is_none() {
            tokio::select! {
                observation = observer.next() => self.print(&observation),
                () = output::closed() => break,
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    fn print(&self, observation: &Observation) {
        output::line(if self.json { object(observation).to_string() } else { sentence(observation) });
    }
}

fn usage(error: impl ToString) -> CliError {
    CliError::Usage(error.to_string())
}

fn sentence(observation: &Observation) -> String {
    match observation {
        Observation::Leader(leader) => format!("leader: {leader}"),
        Observation::NoLeader => "no leader".to_owned(),
        Observation::Disconnected(why) if why.view.is_known() => format!("unknown: {why}"),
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
            json!({
                "event": "disconnected",
                "at_ms": at,
                "quorum_replied": why.view.is_known(),
                "error": why.to_string(),
            })
        }
        other => json!({ "event": format!("{other:?}"), "at_ms": at }),
    }
}
