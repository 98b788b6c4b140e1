//! Processes that are told what to do by lines of JSON on stdin, and reply by lines on stdout.

use std::io::{self, BufRead as _, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::Result;

/// Far longer than anything takes that is measured.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// A process that was started; it ends when its stdin does.
pub(super) struct Told {
    child: Child,
    stdin: Option<ChildStdin>,
}

impl Told {
    /// Starts it, and hands on what it says, from a thread.
    pub(super) fn start(
        command: &mut Command,
        mut hear: impl FnMut(String) + Send + 'static,
    ) -> Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().ok_or("no stdout")?);
        thread::spawn(move || stdout.lines().map_while(io::Result::ok).for_each(&mut hear));
        Ok(Self { stdin: child.stdin.take(), child })
    }

    /// Another process of this very program.
    pub(super) fn start_self(
        words: &[&str],
        urls: &[String],
        hear: impl FnMut(String) + Send + 'static,
    ) -> Result<Self> {
        Self::start(Command::new(std::env::current_exe()?).args(words).args(urls), hear)
    }

    pub(super) fn tell(&mut self, order: &impl Serialize) -> Result<()> {
        write_line(self.stdin.as_mut().ok_or("no stdin")?, order)
    }

    pub(super) fn kill(&mut self) -> io::Result<()> {
        self.child.kill()
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        drop(self.stdin.take());
        let _ = self.child.wait();
    }
}

/// A process that gives a reply for each order.
pub(super) struct Asked {
    process: Told,
    replies: Receiver<String>,
}

impl Asked {
    pub(super) fn start(start: impl FnOnce(Box<dyn FnMut(String) + Send>) -> Result<Told>) -> Result<Self> {
        let (said, replies) = mpsc::channel();
        // Whoever reads may have gone.
        let process = start(Box::new(move |line| drop(said.send(line))))?;
        Ok(Self { process, replies })
    }

    pub(super) fn tell(&mut self, order: &impl Serialize) -> Result<()> {
        self.process.tell(order)
    }

    pub(super) fn reply<T: DeserializeOwned>(&self) -> Result<T> {
        match self.replies.recv_timeout(PATIENCE) {
            Ok(line) => Ok(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) => Err(format!("no reply within {PATIENCE:?}").into()),
            Err(RecvTimeoutError::Disconnected) => Err("its process has ended".into()),
        }
    }

    pub(super) fn kill(&mut self) -> io::Result<()> {
        self.process.kill()
    }
}

/// What such a process is told, line by line.
pub(super) fn orders() -> UnboundedReceiver<String> {
    let (told, orders) = unbounded_channel();
    // The work may have ended by an error.
    thread::spawn(move || {
        io::stdin().lines().map_while(io::Result::ok).for_each(|line| drop(told.send(line)))
    });
    orders
}

/// What such a process says.
pub(super) fn say(reply: &impl Serialize) -> Result<()> {
    write_line(&mut io::stdout().lock(), reply)
}

fn write_line(to: &mut impl Write, what: &impl Serialize) -> Result<()> {
    writeln!(to, "{}", serde_json::to_string(what)?)?;
    Ok(to.flush()?)
}
