//! `redlock-chaos hold`

use std::ffi::OsString;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;
use std::{env, io, thread};

use clap::Args;

use crate::program::{Reporter, keeper};
use crate::value::Lenient;

/// A hold that is killed, or never ends, counts until its last heartbeat.
const HEARTBEAT: Duration = Duration::from_millis(50);

#[derive(Args)]
pub(crate) struct Options {
    /// The name of the lock that the caller holds
    #[arg(value_parser = name)]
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

fn name(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && !text.contains(char::is_whitespace);
    is_word.then(|| text.to_owned()).ok_or("expected a name without spaces")
}

pub(crate) fn run(options: &Options) -> io::Result<u8> {
    let (program, arguments) = options.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let token =
        options.token.map(|token| token.to_string()).or_else(|| env::var("REDLOCK_FENCING_TOKEN").ok());
    let mut reporter = Reporter::from_env()?;
    let verb = if options.shared { "enter-shared" } else { "enter" };
    reporter.report(&format!("{verb} {} {}", options.name, token.unwrap_or_default()))?;
    let mut child = match Command::new(program).args(arguments).spawn() {
        Ok(child) => child,
        Err(error) => {
            reporter.report(&format!("error cannot start {}: {error}", program.display()))?;
            return Err(error);
        }
    };
    let (sender, exited) = mpsc::channel();
    thread::Builder::new().spawn(move || sender.send(child.wait()))?;
    let status = loop {
        match exited.recv_timeout(HEARTBEAT) {
            Ok(status) => break status?,
            Err(_) => reporter.report("alive")?,
        }
    };
    reporter.report("leave")?;
    Ok(keeper::exit_code(status))
}
