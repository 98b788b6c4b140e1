//! `redlock leading`: a probe that succeeds only on the leader.

use std::path::PathBuf;
use std::process::ExitCode;

/// Succeed only if the `redlock elect` on this machine is the leader
///
/// Use it as a probe that routes traffic to the leader. It reads the file written by
/// `redlock elect --health-file`, and does not contact any node. It fails on a standby and on a
/// leader whose command is stopping. If `redlock elect` is killed or frozen, it fails before the
/// leadership expires.
///
/// Do not use it as a liveness probe, which would restart every standby; `redlock elect --probe` is
/// for that. As a readiness probe it stalls a rolling update, because standbys never become ready.
/// Nor does it replace fencing: a former leader still gets requests until the router has noticed
/// the change.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  redlock elect --health-file /run/scheduler.health scheduler -- /usr/bin/scheduler
  redlock leading /run/scheduler.health
  redlock leading --ready /run/scheduler.health

Exit codes: 0 it leads, 1 it does not lead, is not ready (with --ready), or that is unknown, 64 usage")]
pub(crate) struct Args {
    /// Also fail until the first `elect --check` of this term has passed; without a check this has
    /// no effect
    #[arg(long)]
    ready: bool,
    /// The candidate's health file
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    crate::health::probe_leading(&args.file, args.ready)
}
