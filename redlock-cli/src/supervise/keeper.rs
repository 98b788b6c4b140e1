//! The keeper's connection to the front.

use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use redlock::Instant;
use rustix::process::{Pid, Signal, getpgid, getppid};
use rustix::stdio::dup2_stdin;

use super::channel::{self, Channel};
use super::messages::{ToFront, ToKeeper};
use super::signals::{self, Signals};
use super::{adopt_orphans, foreground};
use crate::exit::{self, CliError};

pub(crate) struct Keeper {
    channel: Channel,
    front_group: Pid,
    /// Until when the command may run.
    until: Option<Instant>,
    /// The value of `until` that the front was last told.
    reported: Option<Instant>,
    /// `killall redlock` signals the keeper as well as the front, which forwards the signal. So the keeper itself ignores it.
    signals: Signals,
}

impl Keeper {
    /// Connects to the front that has started this process. Needs a runtime, and must come before any other thread is started.
    pub(crate) fn connect() -> io::Result<Self> {
        adopt_orphans();
        foreground::block_sigttou()?;
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        // The command reads the front's stdin, and the configuration may come from there.
        dup2_stdin(channel::receive_file(&socket)?)?;
        Ok(Self {
            channel: Channel::new(socket)?,
            front_group: getpgid(getppid())?,
            until: None,
            reported: None,
            signals: Signals::catch(signals::FORWARDED)?,
        })
    }

    /// Returns what `work` returns, unless the front dies or a signal ends the wait. While the front is stopped, the work is
    /// dropped, and it begins again afterwards.
    pub(crate) async fn unless_interrupted<T, W>(
        &mut self,
        mut work: impl FnMut() -> W,
    ) -> Result<T, CliError>
    where
        W: Future<Output = T>,
    {
        const SUSPEND: ToKeeper = ToKeeper::SignalGroup(Signal::TSTP.as_raw());
        loop {
            tokio::select! {
                biased;
                message = self.next_unless_fatal() => if message? == SUSPEND {
                    self.send(&ToFront::Stopped(Signal::TSTP.as_raw()));
                    while self.next_unless_fatal().await? != ToKeeper::Continue {}
                },
                value = work() => return Ok(value),
            }
        }
    }

    /// The next message of the front. An error if the front is dead, or if the message is a signal that ends the wait.
    async fn next_unless_fatal(&mut self) -> Result<ToKeeper, CliError> {
        match self.next().await {
            Some(ToKeeper::Signal(number) | ToKeeper::SignalGroup(number))
                if self.signals.is_fatal(number) =>
            {
                Err(CliError::Interrupted(exit::signal_code(number).into()))
            }
            Some(message) => Ok(message),
            None => Err(CliError::Interrupted(ExitCode::FAILURE)),
        }
    }

    /// The next message of the front; `None` once it is dead. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<ToKeeper> {
        loop {
            while let Some(line) = self.channel.next_line() {
                if let Some(message) = ToKeeper::parse(&line) {
                    return Some(message);
                }
            }
            if self.channel.is_closed() {
                return None;
            }
            self.channel.wait().await;
            self.report_until();
        }
    }

    /// Tells the front until when the command may run.
    pub(super) fn set_until(&mut self, until: Instant) {
        self.until = Some(until);
        self.report_until();
    }

    /// A stopped front reads nothing. It is told the latest time alone, once it reads again.
    fn report_until(&mut self) {
        if let Some(until) = self.until
            && self.reported != self.until
            && !self.channel.is_blocked()
        {
            self.reported = self.until;
            self.send(&ToFront::Until(until));
        }
    }

    /// Tells the front that nothing runs under the lock any more.
    pub(super) fn set_free(&mut self) {
        (self.until, self.reported) = (None, None);
        self.send(&ToFront::Free);
    }

    /// Has the front print this.
    pub(crate) fn say(&mut self, text: impl Into<String>) {
        self.send(&ToFront::Say(text.into()));
    }

    /// As `say`, for a problem.
    pub(crate) fn warn(&mut self, text: impl Into<String>) {
        self.send(&ToFront::Warn(text.into()));
    }

    pub(super) fn send(&mut self, message: &ToFront) {
        self.channel.send(&message.to_string());
    }

    pub(super) fn front_group(&self) -> Pid {
        self.front_group
    }
}
