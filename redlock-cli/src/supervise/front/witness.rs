//! Distinguishes signals to the front's whole process group, such as Ctrl-C or `kill %1`, from
//! signals to the front alone.
//!
//! The kernel does not say which it was. So a child in the same group records the signals that it
//! gets. It runs only on a terminal, or with `--foreground`.
//!
//! Ctrl-Z does not suspend that child. So it also wakes a suspended front if the keeper dies,
//! because workers may still run.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, ExitCode, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getppid, kill_process};

use crate::supervise::system::signals::{self, SignalSet};
use crate::supervise::system::{self, this_program};

/// Only a witness that was stopped alone takes so long.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two checks of the keeper.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The front's side. Without the process, every signal counts as one to the front alone.
#[derive(Debug, Default)]
pub(super) struct Witness {
    process: Option<(Child, UnixStream)>,
    /// Each request names it, once it has started.
    pub(super) keeper: Option<Pid>,
    signals: GroupSignals,
}

#[derive(Debug, Default)]
pub(super) struct GroupSignals {
    /// Whether the group got SIGTSTP, and no SIGCONT since. The front receives the two in any
    /// order.
    pub(super) is_suspended: bool,
    /// All signals to the group so far.
    pub(super) seen: SignalSet,
    /// Those that the front has yet to handle.
    pub(super) pending: SignalSet,
    /// Those that came since a command last started or was interrupted. No command was left to
    /// handle them.
    pub(super) recent: SignalSet,
}

impl Witness {
    /// Starts the process. Call it while signals are blocked, so that they wait for its handlers.
    pub(super) fn start() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(REPLY_TIMEOUT))?;

        let mut program = this_program()?;
        program.arg("witness").stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null());
        let child = program.spawn()?;

        let mut witness = Self::default();
        witness.process = Some((child, ours));

        // A witness that starts late could not tell whether a signal came before the command did.
        witness.update();
        Ok(witness)
    }

    /// Records that the signals so far are up to the command.
    pub(super) fn clear_recent(&mut self) {
        self.update().recent = SignalSet::default();
    }

    /// Whether a signal that the front has received went to the whole group. Call it once for each.
    pub(super) fn claim(&mut self, signal: Signal) -> bool {
        let is_for_group = self.update().pending.take(signal);
        if !is_for_group && signal == Signal::CONT {
            // The keeper continues the command.
            self.signals.is_suspended = false;
        }
        is_for_group
    }

    /// Whether the group runs again after a SIGCONT that the front has yet to handle.
    pub(super) fn was_continued(&mut self) -> bool {
        self.update().pending.contains(Signal::CONT) && !self.signals.is_suspended
    }

    /// Fetches the signals that the group has got since the last call. Ends a witness that does not
    /// reply.
    pub(super) fn update(&mut self) -> &mut GroupSignals {
        let Some((_, socket)) = &mut self.process else { return &mut self.signals };
        let Ok(new) = request_signals(socket, self.keeper) else {
            self.end();
            return &mut self.signals;
        };

        // SIGSTOP stands for a SIGTSTP that no SIGCONT has followed.
        if new.contains(Signal::STOP) {
            self.signals.is_suspended = true;
        } else if new.contains(Signal::CONT) {
            self.signals.is_suspended = false;
        }

        self.signals.seen.extend(new);
        self.signals.pending.extend(new);
        self.signals.recent.extend(new);
        &mut self.signals
    }

    /// Kills and collects the process.
    fn end(&mut self) {
        let Some((mut child, _socket)) = self.process.take() else { return };

        // The front may have collected it already.
        if matches!(child.try_wait(), Ok(None)) {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        self.end();
    }
}

/// Sends the keeper's id to the witness, which replies with a mask of signals.
fn request_signals(socket: &mut UnixStream, keeper: Option<Pid>) -> io::Result<SignalSet> {
    socket.write_all(&Pid::as_raw(keeper).to_ne_bytes())?;

    let mut reply = [0; 8];
    socket.read_exact(&mut reply)?;
    Ok(SignalSet::from_mask(u64::from_ne_bytes(reply)))
}

/// Runs the witness's own process.
pub(crate) fn witness() -> ExitCode {
    // An error is the normal end: the front has exited.
    let _ = serve();
    ExitCode::SUCCESS
}

/// Replies to each request with the signals since the last reply. Their handlers have run before
/// the read returns.
fn serve() -> io::Result<()> {
    signals::record_handled()?;
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_read_timeout(Some(CHECK_INTERVAL))?;

    let mut keeper = [0; 4];
    loop {
        match socket.read_exact(&mut keeper) {
            Ok(()) => socket.write_all(&signals::take_recorded().to_ne_bytes())?,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                wake_front_if_killed(i32::from_ne_bytes(keeper));
            }
            Err(error) => return Err(error),
        }
    }
}

/// Continues the front if the keeper was killed. A suspended front could not kill the command's
/// workers.
fn wake_front_if_killed(keeper: i32) {
    if system::was_killed(keeper)
        && let Some(front) = getppid()
    {
        let _ = kill_process(front, Signal::CONT);
    }
}
