//! The keeper's connection to the front.

use std::pin::pin;
use std::time::Duration;
use std::{env, io};

use redlock::{Instant, ReleaseError};
use rustix::process::{Pid, Signal};
use tokio::time::sleep;

use super::by_name::ByName;
use crate::environment::LOCK_NAME;
use crate::exit::{self, CliError};
use crate::supervise::ipc::channel::{self, Channel};
use crate::supervise::ipc::messages::{Received, ToFront, ToKeeper};
use crate::supervise::options::SignalArgs;
use crate::supervise::options::grouping::Grouping;
use crate::supervise::signal_rule::{Context, Meaning, Rule, Workload};
use crate::supervise::system::signals::Signals;
use crate::supervise::system::{self, adopt_orphans, descendants, tty};
use crate::supervise::systemd;

/// The keeper's end of the socket, with the facts that give the front's signals their meaning.
pub(crate) struct FrontLink {
    channel: Channel,
    /// The id of the process that the user has started. Only that process obeys signals.
    pub(crate) pid: u32,
    pub(super) is_alive: bool,
    pub(super) group: Option<Pid>,
    pub(super) grouping: Grouping,
    /// Whether the session had a terminal at the start.
    pub(super) had_terminal: bool,
    pub(super) rule: Rule,
    pub(super) stop_timeout: Option<Duration>,
    /// How many SIGCONT the front has passed on.
    resumes: u64,
    /// Until when the command may run.
    until: Option<Instant>,
    /// The value of `until` that was last sent to the front.
    reported: Option<Instant>,
    /// `killall redlock` signals the keeper as well as the front, which forwards the signal. So the
    /// keeper itself ignores it.
    signals: Signals,
    by_name: ByName,
}

impl FrontLink {
    /// Connects to the front that has started this process. Needs a runtime, and must come before
    /// any other thread is started.
    pub(crate) fn connect(options: &SignalArgs, workload: Workload) -> Result<Self, CliError> {
        adopt_orphans();
        tty::sigttou().thread_block().map_err(io::Error::from)?;
        // The command reads the front's stdin, and the configuration may come from there.
        let socket = channel::receive_stdin()?;
        require_death_signal()?;

        let mut link = Self {
            channel: Channel::new(socket)?,
            pid: std::os::unix::process::parent_id(),
            is_alive: true,
            group: tty::parent_group()?,
            grouping: options.grouping()?,
            had_terminal: tty::has_terminal(),
            rule: options.rule(workload)?,
            stop_timeout: options.stop_timeout,
            resumes: 0,
            until: None,
            reported: None,
            signals: Signals::catch_handled()?,
            by_name: ByName::default(),
        };
        link.warn_if_orphans_escape();
        Ok(link)
    }

    fn warn_if_orphans_escape(&mut self) {
        let Some(error) = system::adoption_error() else { return };

        self.warn(format!(
            "processes that the command starts can outlive the lock, because this system does not let \
             redlock adopt orphans (prctl PR_SET_CHILD_SUBREAPER: {error}); in a script, start the \
             service with `exec`"
        ));
    }

    /// Returns what `work` returns, unless the front dies or a signal ends the wait. While the
    /// front is stopped, the work is dropped, and it begins again afterwards.
    pub(crate) async fn unless_interrupted<T, W>(&mut self, work: impl FnMut() -> W) -> Result<T, CliError>
    where
        W: Future<Output = T>,
    {
        self.standing_by(Duration::MAX, work).await
    }

    /// Does the same, and reports a standby if the work takes longer than `delay`.
    pub(crate) async fn standing_by<T, W>(
        &mut self,
        delay: Duration,
        mut work: impl FnMut() -> W,
    ) -> Result<T, CliError>
    where
        W: Future<Output = T>,
    {
        let mut report = pin!(sleep(delay));
        let mut is_reported = false;

        loop {
            // The attempt ends with this block, so that a suspended job does not take the lock.
            {
                let mut attempt = pin!(work());
                loop {
                    tokio::select! {
                        biased;
                        suspended = self.wait_as_standby(Meaning::Suspend) => break suspended?,
                        value = &mut attempt => return Ok(value),
                        () = &mut report, if !is_reported => {
                            is_reported = true;
                            self.report_standby();
                        }
                    }
                }
            }

            self.report_stop(Signal::TSTP);
            self.wait_as_standby(Meaning::Resume).await?;
        }
    }

    /// Waits for a signal with this meaning. An error if the front is dead, or if a signal ends the
    /// wait. Other signals are ignored here, so that a standby keeps its place in the queue.
    async fn wait_as_standby(&mut self, wanted: Meaning) -> Result<(), CliError> {
        loop {
            let message = self.next().await.ok_or(CliError::Interrupted(exit::FAILURE))?;
            let ToKeeper::Signal(received) = message else { continue };
            match self.meaning(received, None) {
                Meaning::Stop | Meaning::Fatal => {
                    return Err(CliError::Interrupted(exit::signal_code(received.signal.as_raw())));
                }
                meaning if meaning == wanted => return Ok(()),
                _ => {}
            }
        }
    }

    /// The meaning of a signal at this moment, with the id of the command if it runs.
    pub(super) fn meaning(&self, received: Received, command: Option<Pid>) -> Meaning {
        let Received { signal, has_hung_up, .. } = received;
        let is_ignored = self.is_ignored(signal, command);
        self.rule.meaning(signal, Context { is_ignored, has_hung_up })
    }

    /// Whether the signal was ignored at the start, as under `nohup`, and the command is not known
    /// to have changed that.
    fn is_ignored(&self, signal: Signal, command: Option<Pid>) -> bool {
        if !self.signals.ignored.contains(signal) {
            return false;
        }

        let Some(command) = command.and_then(descendants::find) else { return true };
        !system::shows_handlers() || command.is_hidden || command.ignored.contains(signal)
    }

    /// The next message of the front; `None` once it is dead. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<ToKeeper> {
        loop {
            if let Some(message) = self.channel.next_message() {
                let ToKeeper::Signal(received) = message else { return Some(message) };
                if received.signal == Signal::CONT {
                    self.resumes += 1;
                }
                return Some(ToKeeper::Signal(self.by_name.on_report(received, Instant::now())));
            }

            if self.channel.is_closed() {
                self.is_alive = false;
                return None;
            }

            tokio::select! {
                biased;
                signal = self.signals.next() => {
                    self.warn_of_kill_mode(signal);
                    if let Some(corrected) = self.by_name.on_copy(signal, Instant::now()) {
                        return Some(ToKeeper::Signal(corrected));
                    }
                }
                () = self.channel.wait() => self.report_until(),
            }
        }
    }

    /// Explains a SIGTERM that systemd has sent to every process of the unit. The front must still
    /// forward it: the sender may be `killall redlock`, which does not reach the command.
    fn warn_of_kill_mode(&mut self, signal: Signal) {
        let is_unit = env::var_os("INVOCATION_ID").is_some() && systemd::is_main_process(self.pid);
        if signal == Signal::TERM && self.until.is_some() && is_unit {
            self.warn("several processes of this unit got SIGTERM, so the command may get it twice; set KillMode=mixed");
        }
    }

    /// Notifies the service manager that this process has started, and waits for the lock. A script
    /// that calls `redlock run` decides itself when its unit has started.
    pub(crate) fn report_standby(&mut self) {
        if self.rule.workload == Workload::Service || systemd::is_main_process(self.pid) {
            self.send(&ToFront::Standby);
        }
    }

    /// Notifies the front that this signal has suspended the command or the wait.
    pub(super) fn report_stop(&mut self, signal: Signal) {
        self.send(&ToFront::Stopped(signal, self.resumes));
    }

    /// Reports to the front until when the command may run.
    pub(super) fn set_until(&mut self, until: Instant) {
        self.until = Some(until);
        self.report_until();
    }

    /// Sends the command's deadline to the front, if it has changed.
    fn report_until(&mut self) {
        let Some(until) = self.until else { return };
        if self.reported == Some(until) {
            return;
        }

        // A stopped front reads nothing. It gets only the latest deadline when it reads again.
        if self.channel.is_blocked() {
            return;
        }

        self.reported = Some(until);
        self.send(&ToFront::Until { nanos: until.as_nanos() });
    }

    /// Notifies the front that nothing runs under the lock any more.
    pub(super) fn set_free(&mut self) {
        self.until = None;
        self.reported = None;
        self.send(&ToFront::Free);
    }

    /// Asks the front to print a message.
    pub(crate) fn info(&mut self, text: impl Into<String>) {
        self.send(&ToFront::Info(text.into()));
    }

    /// As `info`, for a problem.
    pub(crate) fn warn(&mut self, text: impl Into<String>) {
        self.send(&ToFront::Warn(text.into()));
    }

    /// Warns of a release that no quorum has confirmed.
    pub(crate) fn warn_if_unconfirmed(&mut self, released: &Result<(), ReleaseError>) {
        if let Err(ReleaseError::Unconfirmed { name, nodes }) = released {
            let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
            self.warn(format!(
                "too few nodes confirmed the release of {name}, so the lock may stay until it expires ({})",
                nodes.join("; ")
            ));
        }
    }

    pub(super) fn send(&mut self, message: &ToFront) {
        self.channel.send(message);
    }

    /// Whether the front is a job of its own, and neither a step of a script nor the command of an
    /// outer run.
    pub(super) fn is_a_job(&self) -> bool {
        let leads_its_group = u32::try_from(Pid::as_raw(self.group)) == Ok(self.pid);
        leads_its_group && env::var_os(LOCK_NAME).is_none()
    }
}

/// Refuses a system on which no command could start, before the lock or its period is used.
fn require_death_signal() -> Result<(), CliError> {
    let Err(error) = system::check_die_with_parent() else { return Ok(()) };

    Err(CliError::Misconfigured(format!(
        "this system refuses prctl PR_SET_PDEATHSIG: {error}; redlock needs it to end the command if \
         redlock itself is killed. Allow prctl in the system call filter of the sandbox or container"
    )))
}
