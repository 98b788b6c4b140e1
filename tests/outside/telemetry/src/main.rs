//! Runs a small service once without a client and once with a busy one, and compares its own
//! telemetry.
//!
//! Subscribers and recorders are global, so each run is a child process.

mod recipes;
mod service;
mod sinks;

use std::env;
use std::process::{Command, Stdio};

use anyhow::{Result, bail, ensure};

/// The library's rounds are off, on, and only on inside one of the service's spans.
const FILTERS: [&str; 3] =
    ["info", "info,redlock=debug", "warn,[request{order=7}]=debug,[store{table=1}]=info"];

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => check_all(),
        ["alone", filter] => service::run(filter, false),
        ["with-client", filter] => service::run(filter, true),
        ["unread-log"] => recipes::lead_with_unread_log(),
        _ => bail!("unknown arguments: {arguments:?}"),
    }
}

fn check_all() -> Result<()> {
    for filter in FILTERS {
        compare(filter)?;
        println!("ok: a busy client does not change the service's own telemetry (filter: {filter})");
    }

    recipes::check_manual()?;
    let mut child = this_program()?.arg("unread-log").stdout(Stdio::piped()).spawn()?;
    ensure!(child.wait()?.success(), "the manual's non-blocking writer has failed");
    println!("ok: with the manual's writer, calls go on while nobody reads the log");
    Ok(())
}

fn compare(filter: &str) -> Result<()> {
    let alone = output_of(["alone", filter])?;
    let with_client = output_of(["with-client", filter])?;

    for sink in ["json", "trace-id", "opentelemetry", "sentry-error", "sentry-transaction", "prometheus"] {
        ensure!(alone.lines().any(|line| line.starts_with(sink)), "{filter}: {sink} has received nothing");
    }
    for (expected, found) in alone.lines().zip(with_client.lines()) {
        ensure!(expected == found, "{filter}:\n        alone: {expected}\nwith a client: {found}");
    }
    ensure!(alone.len() == with_client.len(), "{filter}: one run has more lines than the other");
    Ok(())
}

fn output_of(arguments: [&str; 2]) -> Result<String> {
    let output = this_program()?.args(arguments).output()?;

    // The library catches the panics of a subscriber, so a failed debug assertion only shows on
    // stderr.
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && errors.is_empty(), "{arguments:?}: {}\n{errors}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

fn this_program() -> Result<Command> {
    Ok(Command::new(env::current_exe()?))
}
