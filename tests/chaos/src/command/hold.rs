//! `redlock-chaos hold`

use std::ffi::OsString;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc;
use std::time::Duration;
use std::{env, io, thread};

use clap::Args;

use crate::program::{Reporter, keeper};
use crate::value::Lenient;

/// A hold that is killed, or never ends, counts until its last heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Args)]
pub(crate) struct Options {
    /// The name of the lock that the caller holds
    #[arg(value_parser = parse_name)]
    name: String,
    /// Report a reader, which may overlap other readers
    #[arg(short, long)]
    shared: bool,
    /// The fencing token of the hold [default: REDLOCK_FENCING_TOKEN, if set]
    #[arg(long, value_parser = Lenient(str::parse::<u64>))]
    token: Option<u64>,
    /// The work to do. Its exit code is passed on
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    // White space separates the words of a report.
    if text.is_empty() || text.contains(char::is_whitespace) {
        return Err("expected a name without spaces");
    }

    Ok(text.to_owned())
}

pub(crate) fn run(options: &Options) -> io::Result<u8> {
    let (program, arguments) = options.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let token = match options.token {
        Some(token) => token.to_string(),
        None => env::var("REDLOCK_FENCING_TOKEN").unwrap_or_default(),
    };

    let mut reporter = Reporter::from_env()?;
    let verb = if options.shared { "enter-shared" } else { "enter" };
    reporter.report(&format!("{verb} {} {token}", options.name))?;

    let child = match Command::new(program).args(arguments).spawn() {
        Ok(child) => child,
        Err(error) => {
            reporter.report(&format!("error cannot start {}: {error}", program.display()))?;
            return Err(error);
        }
    };
    let status = wait_with_heartbeats(child, &mut reporter)?;

    reporter.report("leave")?;
    Ok(keeper::exit_code(status))
}

fn wait_with_heartbeats(mut child: Child, reporter: &mut Reporter) -> io::Result<ExitStatus> {
    let (sender, exited) = mpsc::channel();
    thread::Builder::new().spawn(move || sender.send(child.wait()))?;

    loop {
        if let Ok(status) = exited.recv_timeout(HEARTBEAT_INTERVAL) {
            return status;
        }

        if let Err(error) = reporter.report("alive") {
            // The caller releases its lock when this process exits, so the work must end first.
            drop(exited.recv());
            return Err(error);
        }
    }
}
