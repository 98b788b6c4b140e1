//! The process that the user called.

mod job_control;
pub(super) mod watchdog;
pub(super) mod witness;

use std::env;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use redlock::Instant;
use rustix::process::{Pid, Resource, Signal, WaitOptions, WaitStatus, getrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::ipc::channel::{self, Channel};
use super::ipc::messages::ToFront;
use super::options::{SignalArgs, grouping::Grouping};
use super::signal_rule::{self, Workload};
use super::system::signals::{SignalSet, Signals};
use super::system::{self, adopt_orphans, descendants, process::Process, this_program, tty};
use super::systemd::Notifier;
use crate::exit::{self, CliError};
use crate::log;
use crate::signal_mask::without_signals;
use watchdog::{Verdict, Watchdog};
use witness::Witness;

/// No keeper can start with fewer open files, and the runtime panics with very few.
const MIN_OPEN_FILES: u64 = 15;
/// The exit code of a Rust program that has panicked.
const PANIC_EXIT_CODE: u8 = 101;

/// Starts the keeper, which is a hidden subcommand with the same arguments, and exits as it does.
/// Calls `clean_up` before that, because the process may die of a signal instead.
pub(crate) fn front(options: &SignalArgs, workload: Workload, clean_up: impl FnOnce()) -> ExitCode {
    if let Some(limit) = getrlimit(Resource::Nofile).current
        && limit < MIN_OPEN_FILES
    {
        let message = format!("the limit of {limit} open files is too low; raise it: ulimit -n 1024");
        return CliError::Misconfigured(message).report();
    }

    let mut death = None;
    let code = exit::block_on_supervising(async {
        let (code, death_by_signal) = run(options, workload).await?;
        death = death_by_signal;
        Ok(code.into())
    });

    clean_up();
    if let Some(signal) = death {
        log::flush();
        job_control::die_of(signal);
    }
    code
}

/// Refuses to run a command whose processes could not be found, and so could outlive the lock.
fn require_proc() -> Result<(), CliError> {
    if Process::own().is_none() {
        return Err(CliError::Misconfigured(
            "cannot read /proc/self/stat; redlock needs /proc to end the command's processes before the lock ends. \
             Mount it: mount -t proc proc /proc"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Starts the keeper and watches it to its end. Returns the exit code, and any signal to die of
/// instead.
async fn run(options: &SignalArgs, workload: Workload) -> Result<(u8, Option<Signal>), CliError> {
    // Conflicting options are refused before any process starts.
    options.rule(workload)?;
    require_proc()?;
    let grouping = options.grouping()?;
    grouping.validate(workload)?;

    // The keeper makes the same request, and warns if it is refused.
    adopt_orphans();

    // Block signals until the witness and our own handlers are ready.
    let (witness, signals) = without_signals(|| (start_witness(grouping), Signals::catch_handled()));
    let mut signals = signals?;
    let mut children = signal(SignalKind::child())?;
    let mut front = Front::start(workload, grouping, options.stop_timeout, witness, signals.ignored)?;

    // The keeper and the command must inherit the ignored signals, so handlers are installed after
    // the start.
    signals.catch_ignored()?;
    let lends_terminal = front.had_terminal && grouping == Grouping::Own;
    let mut terminal_requests =
        Signals::catch(if lends_terminal { &signal_rule::TERMINAL_REQUESTS } else { &[] })?;

    loop {
        descendants::reap(WaitOptions::empty(), |child, status| {
            if child == front.keeper {
                front.keeper_status = Some(status);
            }
        });
        front.handle_messages();

        // Only the closed socket shows that the keeper's last message was read.
        if let Some(status) = front.keeper_status
            && front.channel.is_closed()
        {
            let code = front.finish(status)?;
            let death = front.fatal_group_signal(code).filter(|&signal| !front.ignored.contains(signal));
            return Ok((code, death));
        }

        front.confirm_flush();
        front.report_closed_terminal();
        front.watchdog.record_turn(Instant::now());
        if let Some(notifier) = &mut front.notifier {
            notifier.ping(front.watchdog.deadline().is_some());
        }

        let ping_interval = front.notifier.as_ref().and_then(|notifier| notifier.ping_interval);
        let pause = front.watchdog.pause(ping_interval, Instant::now());
        tokio::select! {
            biased;
            () = front.channel.wait(), if !front.channel.is_closed() => {}
            signal = signals.next() => front.handle_signal(signal),
            signal = terminal_requests.next() => front.handle_signal(signal),
            _ = children.recv() => {}
            () = sleep(pause) => front.check_keeper(),
        }
    }
}

/// The witness has no process if its start fails, or if the command shares neither a terminal nor a
/// group with the caller.
fn start_witness(grouping: Grouping) -> Witness {
    if grouping == Grouping::Own && !tty::has_terminal() {
        return Witness::default();
    }

    Witness::start().unwrap_or_default()
}

struct Front {
    workload: Workload,
    grouping: Grouping,
    keeper: Pid,
    channel: Channel,
    /// How the keeper has ended.
    keeper_status: Option<WaitStatus>,
    watchdog: Watchdog,
    notifier: Option<Notifier>,
    /// The id of the running command, and of its process group if it leads one.
    command: Option<Pid>,
    witness: Witness,
    /// The unhandled signals to the caller's group that may have come before the command joined it.
    early_signals: SignalSet,
    /// Whether the keeper waits for the reply to [`ToFront::Flush`].
    is_flushing: bool,
    /// Whether the keeper knows that the terminal has closed.
    has_reported_close: bool,
    /// Whether the session had a terminal at the start.
    had_terminal: bool,
    /// The signals that this process ignored at its start.
    ignored: SignalSet,
    /// How many SIGCONT the keeper was sent.
    resumes: u64,
    /// That number at the last suspension.
    suspended_at: Option<u64>,
}

impl Front {
    /// Starts the keeper, usually in a process group of its own, and passes it this process's
    /// stdin.
    fn start(
        workload: Workload,
        grouping: Grouping,
        stop_timeout: Option<Duration>,
        mut witness: Witness,
        ignored: SignalSet,
    ) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let mut program = this_program()?;
        let notifier = Notifier::start(&mut program, stop_timeout);

        if !grouping.must_be_inherited() {
            program.process_group(0);
        }

        let subcommand = match workload {
            Workload::Job => "run-keeper",
            Workload::Service => "elect-keeper",
        };
        let child = program
            .arg(subcommand)
            .args(env::args_os().skip(2))
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .spawn()?;
        let keeper = Pid::from_child(&child);
        witness.keeper = Some(keeper);

        // The keeper's end of the socket must close when the keeper ends.
        drop(program);
        match channel::send_file(&ours, io::stdin()) {
            // The keeper has ended already. Its status shows why.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            sent => sent?,
        }

        Ok(Self {
            workload,
            grouping,
            keeper,
            channel: Channel::new(ours)?,
            keeper_status: None,
            watchdog: Watchdog::new(Instant::now()),
            notifier,
            command: None,
            witness,
            early_signals: SignalSet::default(),
            is_flushing: false,
            has_reported_close: false,
            had_terminal: tty::has_terminal(),
            ignored,
            resumes: 0,
            suspended_at: None,
        })
    }

    fn handle_messages(&mut self) {
        while let Some(message) = self.channel.next_message() {
            self.handle_message(message);
        }
    }

    fn handle_message(&mut self, message: ToFront) {
        match message {
            ToFront::Started(pid) => {
                self.command = Pid::from_raw(pid);
                system::track_group(self.command);
                self.witness.clear_recent();
                if self.grouping == Grouping::Caller {
                    self.early_signals = self.witness.update().pending;
                }
            }
            ToFront::Until { nanos } => {
                // The first deadline means that a command has begun to run under the lock.
                if self.watchdog.deadline().is_none() {
                    self.notify(Notifier::active);
                }
                self.watchdog.set_deadline(Some(Instant::from_nanos(nanos)));
            }
            ToFront::Free => {
                if self.grouping == Grouping::Caller {
                    // An interactive shell takes the terminal by itself, and cannot return it if it
                    // is killed.
                    self.reclaim_terminal();
                }
                self.watchdog.set_deadline(None);
                self.command = None;
                system::track_group(None);
            }

            ToFront::Standby => self.notify(Notifier::standby),
            ToFront::Stopping => self.notify(Notifier::stopping),
            ToFront::Info(text) => log::info(text.replace('\n', " ")),
            ToFront::Warn(text) => log::warn(text.replace('\n', " ")),

            ToFront::Stopped(signal, resumes) => self.suspend(signal, resumes),
            ToFront::Relay(signal) => self.relay(signal),
            ToFront::Flush => self.is_flushing = true,
            ToFront::Interrupted => self.witness.clear_recent(),
        }
    }

    /// Reports a new state to the service manager, if there is one.
    fn notify(&self, report: fn(&Notifier)) {
        if let Some(notifier) = &self.notifier {
            report(notifier);
        }
    }

    /// Reads the keeper's latest reports, and kills everything if the watchdog orders it.
    fn check_keeper(&mut self) {
        self.channel.read();
        self.handle_messages();

        let Verdict::Kill { is_first } = self.watchdog.check(Instant::now()) else { return };
        if is_first {
            log::warn("the process that renews the lock has stalled; killing the command");
        }
        descendants::kill();
    }

    /// Makes sure that nothing is left running, and returns the exit code.
    fn finish(&mut self, keeper: WaitStatus) -> Result<u8, CliError> {
        let code = keeper.exit_status().and_then(|code| u8::try_from(code).ok());

        // A keeper that died without reporting that the lock is free has not released it.
        let has_crashed = code.is_none_or(|code| code == PANIC_EXIT_CODE);
        let had_command = self.watchdog.deadline().is_some() || self.command.is_some();
        if self.watchdog.has_killed() || (has_crashed && had_command) {
            self.kill_abandoned_command();
            return Ok(exit::TRY_LATER);
        }

        if let Some(code) = code {
            return Ok(code);
        }

        // Ctrl-C reaches the whole group, and so the keeper until it has a group of its own.
        if let Some(number) = keeper.terminating_signal()
            && Signal::from_named_raw(number).is_some_and(signal_rule::is_fatal)
        {
            return Ok(exit::signal_code(number));
        }

        Err(CliError::Internal("the process that waited for the lock was killed".to_owned()))
    }

    /// Kills the processes that a dead keeper has left, because their lock will expire.
    fn kill_abandoned_command(&self) {
        let refused = descendants::kill_orphans(self.command);
        self.reclaim_terminal();

        if refused.is_empty() {
            let caveat = descendants::kill_caveat();
            log::warn(format!("the process that held the lock was killed, and the command with it{caveat}"));
        } else {
            log::warn(descendants::cannot_kill(&refused));
        }
    }
}
