//! Reports the signals that a terminal sends to the command's process group.
//!
//! The command may handle or ignore them, so its status does not show them. The listener is a child
//! of the keeper in that group. The keeper stays outside, because the command may stop or kill its
//! whole group.
//!
//! The listener also kills that group if the keeper dies. The portable side needs it for that even
//! without a terminal.

use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{ExitCode, Stdio};

use rustix::process::{Pid, Signal, WaitOptions, kill_current_process_group, waitpid};

use crate::signal_mask::without_signals;
use crate::supervise::ipc::channel::Channel;
use crate::supervise::signal_rule;
use crate::supervise::system::{self, descendants, signals, this_program, tty};

/// The signals that a terminal sends.
const FROM_TERMINAL: [Signal; 7] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TSTP, Signal::WINCH, Signal::TTIN, Signal::TTOU];
/// The signal of [`announce_relay`]. Every program must expect a spurious one.
const ANNOUNCEMENT: Signal = Signal::CHILD;
/// The sender of a terminal's signals.
const KERNEL: i32 = 0;

/// The keeper's side.
pub(crate) struct Listener {
    pub(crate) pid: Pid,
    channel: Channel,
    filter: Filter,
}

impl Listener {
    /// Starts the process in this group. Signals wait for its handlers, so none is missed from now
    /// on.
    pub(crate) fn start(group: Pid) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let channel = Channel::new(ours)?;

        let mut program = this_program()?;
        program
            .arg("listener")
            .arg(group.as_raw_pid().to_string())
            .process_group(group.as_raw_pid())
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(Stdio::null());
        let child = without_signals(|| program.spawn())?;

        Ok(Self { pid: Pid::from_child(&child), channel, filter: Filter::default() })
    }

    /// Asks the process to report the remaining signals, and to exit.
    pub(crate) fn dismiss(&mut self) {
        self.channel.send_line("");
    }

    /// Whether the process has reported a signal that [`next`](Self::next) has yet to examine.
    pub(crate) fn has_unread_report(&self) -> bool {
        self.channel.has_unread()
    }

    /// The terminal's next signal; `None` once the process has exited. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Signal> {
        loop {
            while let Some(line) = self.channel.next_line() {
                let Some((signal, sender)) = parse(&line) else { continue };
                let sender = if system::is_terminal_program(sender) { KERNEL } else { sender };
                if let Some(accepted) = self.filter.accept(signal, sender) {
                    return Some(accepted);
                }
            }

            if self.channel.is_closed() {
                // The socket closes during the exit. The process must be gone before anybody
                // searches for orphans.
                let _ = waitpid(Some(self.pid), WaitOptions::empty());
                return None;
            }
            self.channel.wait().await;
        }
    }
}

/// Parses a line of the listener: the signal, and the process id of its sender.
fn parse(line: &str) -> Option<(Signal, i32)> {
    let (number, sender) = line.split_once(' ')?;
    let signal = Signal::from_named_raw(number.parse().ok()?)?;
    Some((signal, sender.parse().ok()?))
}

/// Distinguishes the terminal's signals from others, such as the command's `kill -INT 0`. Those
/// must not reach the caller.
#[derive(Debug, Default)]
struct Filter {
    /// The front of a nested run, which relays the terminal's signals.
    relay: Option<i32>,
    /// The last refused signal and its sender. A pending signal may overtake its announcement.
    refused: Option<(Signal, i32)>,
}

impl Filter {
    /// Returns the terminal's signal that this arrival shows: the signal itself, or one that came
    /// before its announcement.
    fn accept(&mut self, signal: Signal, sender: i32) -> Option<Signal> {
        if signal == ANNOUNCEMENT {
            self.relay = Some(sender);
            let (refused, refused_sender) = self.refused.take()?;
            return (refused_sender == sender).then_some(refused);
        }

        // An interactive shell asks for the terminal with a SIGTTIN of its own.
        if sender == KERNEL || self.relay == Some(sender) || signal_rule::wants_terminal(signal) {
            return Some(signal);
        }

        self.refused = Some((signal, sender));
        None
    }
}

/// Notifies the listener of an outer run that this process relays the terminal's signals to its
/// group.
pub(crate) fn announce_relay() {
    let _ = kill_current_process_group(ANNOUNCEMENT);
}

/// Prints the signals to this group until it is dismissed. All other signals stay blocked.
pub(crate) fn listener(group: i32) -> ExitCode {
    // This process may kill its group below, so that must be the command's.
    if tty::own_group().map(Pid::as_raw_pid) != Some(group) {
        return ExitCode::FAILURE;
    }

    for signal in FROM_TERMINAL.into_iter().chain([ANNOUNCEMENT]) {
        if signals::print_on_arrival(signal).is_err() {
            return ExitCode::FAILURE;
        }
    }

    // The handlers have run before the read returns.
    if io::stdin().read_exact(&mut [0]).is_err() {
        // The keeper has died, and the front may be dead too.
        if !system::adopts_orphans() {
            // Nobody could find the command's other groups after the death of this one.
            system::track_group(tty::own_group());
            descendants::kill();
        }
        let _ = kill_current_process_group(Signal::KILL);
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(signals: &[(Signal, i32)]) -> Vec<Signal> {
        let mut filter = Filter::default();
        signals.iter().filter_map(|&(signal, sender)| filter.accept(signal, sender)).collect()
    }

    #[test]
    fn signal_of_a_process_is_no_key() {
        assert_eq!(accepted(&[(Signal::INT, 7), (ANNOUNCEMENT, 8), (Signal::QUIT, KERNEL)]), [Signal::QUIT]);
    }

    #[test]
    fn relayed_key_is_accepted_in_either_order() {
        assert_eq!(accepted(&[(ANNOUNCEMENT, 7), (Signal::INT, 7)]), [Signal::INT]);
        assert_eq!(accepted(&[(Signal::INT, 7), (ANNOUNCEMENT, 7)]), [Signal::INT]);
    }
}
