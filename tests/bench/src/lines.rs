//! Child processes that read orders from stdin and reply on stdout, in lines of JSON.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use redlock_testkit::child::Process;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::Result;

/// A process that exits at the end of its stdin.
pub(super) struct JsonProcess(Process);

impl JsonProcess {
    /// Starts another process of this program.
    pub(super) fn start_self(words: &[&str], urls: &[String]) -> Result<Self> {
        Self::start(&std::env::current_exe()?, words, urls)
    }

    /// Like [`Self::start_self`], for any build of this program.
    pub(super) fn start(program: &Path, words: &[&str], urls: &[String]) -> Result<Self> {
        let mut command = Command::new(program);
        command.args(words).args(urls).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Self(Process::try_spawn(&mut command, drop)?))
    }

    pub(super) fn tell(&mut self, order: &impl Serialize) -> Result<()> {
        write_line(self.0.stdin(), order)
    }

    pub(super) fn reply<T: DeserializeOwned>(&mut self) -> Result<T> {
        Ok(serde_json::from_str(&self.0.try_line()?.ok_or("its process has ended")?)?)
    }
}

impl Drop for JsonProcess {
    fn drop(&mut self) {
        // A killed process would leave its locks to the next measurement.
        self.0.close_stdin();
        self.0.wait();
    }
}

/// The lines that this child process receives.
pub(super) fn orders() -> UnboundedReceiver<String> {
    let (told, orders) = unbounded_channel();
    // The work may have ended by an error.
    thread::spawn(move || {
        io::stdin().lines().map_while(io::Result::ok).for_each(|line| drop(told.send(line)))
    });
    orders
}

/// Sends a reply from this child process.
pub(super) fn say(reply: &impl Serialize) -> Result<()> {
    write_line(&mut io::stdout().lock(), reply)
}

fn write_line(to: &mut impl Write, what: &impl Serialize) -> Result<()> {
    writeln!(to, "{}", serde_json::to_string(what)?)?;
    Ok(to.flush()?)
}
