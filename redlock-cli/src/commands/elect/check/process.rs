//! Runs one check below a process of its own, which ends everything that the check has started.
//!
//! The keeper cannot do that itself: it takes each of its children and orphans for a part of the
//! leader's command. The two are connected by a socket. The result is one line on it, and the
//! keeper closes it to cancel the check.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};

use redlock::FencingToken;
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, WaitStatus, wait};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};

use crate::environment::{FENCING_TOKEN, LOCK_NAME, PASSWORD};
use crate::exit;
use crate::supervise::{adopt_orphans, kill_orphans, this_program, track_group};

/// The result of a check that has passed. Any other text is the reason of a failure.
const PASSED: &str = "passed";
/// The result of a check that the keeper has ended.
const CANCELLED: &str = "it was cancelled";

/// Runs the check, and returns why it has failed. The supervisor of the leader's command collects
/// the process.
pub(super) async fn check(words: &[&str], name: &OsStr, epoch: FencingToken) -> Result<(), String> {
    match spawn_and_read_result(words, name, epoch).await {
        Ok(result) if result == PASSED => Ok(()),
        Ok(result) if result.is_empty() => Err("it was killed".to_owned()),
        Ok(why) => Err(why),
        Err(error) => Err(format!("it cannot be started: {error}")),
    }
}

async fn spawn_and_read_result(words: &[&str], name: &OsStr, epoch: FencingToken) -> io::Result<String> {
    let (mut ours, theirs) = UnixStream::pair()?;
    this_program()?
        .args(["elect-check", "--"])
        .args(words)
        .env(LOCK_NAME, name)
        .env(FENCING_TOKEN, epoch.get().to_string())
        .env_remove(PASSWORD)
        .stdin(OwnedFd::from(theirs.into_std()?))
        .spawn()?;

    let mut result = String::new();
    ours.read_to_string(&mut result).await?;
    Ok(result)
}

/// Called by the keeper.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    program: OsString,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs the check, kills the processes that it has left, and sends the result to the keeper.
pub(crate) fn run(args: &Args) -> ExitCode {
    exit::block_on(async {
        adopt_orphans();
        let mut keeper = UnixStream::from_std(io::stdin().as_fd().try_clone_to_owned()?.into())?;

        let result = run_until_cancelled(args, &mut keeper).await;
        kill_orphans(None);

        let result =
            result.unwrap_or_else(|error| format!("{} cannot be started: {error}", args.program.display()));
        // The keeper may have stopped waiting.
        let _ = keeper.write_all(result.as_bytes()).await;
        Ok(ExitCode::SUCCESS)
    })
}

async fn run_until_cancelled(args: &Args, keeper: &mut UnixStream) -> io::Result<String> {
    let mut children = signal(SignalKind::child())?;
    // The keeper sends SIGTERM to all its processes when the command has stopped. The check must
    // not outlive this one.
    let mut terminate = signal(SignalKind::terminate())?;

    let mut command = Command::new(&args.program);
    command.args(&args.arguments).stdin(Stdio::null()).stdout(Stdio::null()).process_group(0);
    let group = Pid::from_child(&command.spawn()?);
    track_group(Some(group));

    let result = loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid == group => break describe(status),
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Ok(None) => tokio::select! {
                _ = children.recv() => {}
                _ = keeper.read_u8() => break CANCELLED.to_owned(),
                _ = terminate.recv() => break CANCELLED.to_owned(),
            },
            Err(error) => return Err(error.into()),
        }
    };

    Ok(result)
}

fn describe(status: WaitStatus) -> String {
    match status.exit_status() {
        Some(0) => PASSED.to_owned(),
        Some(code) => format!("exit code {code}"),
        None => format!("signal {}", status.terminating_signal().unwrap_or_default()),
    }
}
