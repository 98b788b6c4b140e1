//! Shows the caller what a terminal has done to the command: the front is suspended with it, and dies of its Ctrl-C.

use rustix::process::{Signal, getpid, kill_current_process_group, kill_process};

use super::super::messages::ToKeeper;
use super::super::signals::{with_default_action, without_signals};
use super::super::{descendants, foreground, rule};
use super::Front;
use crate::exit;

/// The signal that the front dies of. A shell ends a loop only if its child has died of Ctrl-C, and shows 128 + N for that too.
#[derive(Debug, Clone, Copy)]
pub(super) struct Death {
    signal: Signal,
    /// The caller's group gets it too, because the command had the terminal in its place.
    is_for_group: bool,
}

impl Death {
    /// Returns only in the first process of a PID namespace.
    pub(super) fn die(self) {
        // A core dump would hold passwords.
        let no_core = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
        let _ = rustix::process::setrlimit(rustix::process::Resource::Core, no_core);
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable);
        with_default_action(self.signal, || raise(self.signal, self.is_for_group));
    }
}

fn raise(signal: Signal, is_for_group: bool) {
    let _ = if is_for_group { kill_current_process_group(signal) } else { kill_process(getpid(), signal) };
}

impl Front {
    /// Passes a signal that this process has received to the keeper.
    pub(super) fn forward(&mut self, signal: Signal) {
        let has_reached_command = self.witness.claim(signal) && self.shares_group;
        self.send(signal, has_reached_command);
        // The group may have been suspended again, and the keeper must get that last.
        if signal == Signal::CONT && self.witness.is_suspended() {
            self.send(Signal::TSTP, has_reached_command);
        }
    }

    fn send(&mut self, signal: Signal, has_reached_command: bool) {
        self.resumes += u64::from(signal == Signal::CONT);
        let has_hung_up = self.had_terminal && !foreground::has_terminal();
        self.channel.send(&ToKeeper { signal, has_reached_command, has_hung_up }.to_string());
    }

    /// Stops like the command, so that the caller notices. `resumes` tells whether SIGCONT has overtaken the report.
    pub(super) fn suspend(&mut self, number: i32, resumes: u64) {
        let is_outdated = resumes < self.resumes || self.suspended_at == Some(resumes);
        // A third party has paused the command, and would not continue this process.
        let is_pause = self.shares_group
            && number == Signal::STOP.as_raw()
            && !foreground::is(foreground::own_group())
            && !foreground::is(self.command);
        // A terminal would have stopped the whole group: a pipeline or a script. The check for SIGCONT must follow this one.
        let is_for_group = foreground::has_terminal() && !self.witness.is_suspended();
        if is_outdated || is_pause || self.witness.was_continued() {
            return;
        }
        let signal =
            Signal::from_named_raw(number).filter(|&signal| signal != Signal::STOP).unwrap_or(Signal::TSTP);
        // The first process of a PID namespace cannot stop itself.
        if std::process::id() == 1 || self.ignored.contains(signal) || descendants::is_orphaned_group() {
            // No shell could continue this process. The kernel ignores Ctrl-Z in such a group, so the command goes on too.
            if number == Signal::TSTP.as_raw() {
                self.send(Signal::CONT, false);
            }
            return;
        }
        self.suspended_at = Some(resumes);
        with_default_action(signal, || {
            raise(signal, is_for_group);
            if is_for_group {
                self.witness.claim(signal);
            }
            // The calling script may have been stopped and continued already. A later SIGCONT cancels the stop by itself.
            if self.witness.was_continued() {
                raise(Signal::CONT, false);
            }
        });
    }

    /// Takes the terminal back from the command's own group. An interactive shell makes one, also in a shared group.
    pub(super) fn reclaim_terminal(&self) {
        without_signals(|| foreground::pass(self.command, foreground::own_group()));
    }

    /// The signal to die of instead of exiting with this code. A signal to this process alone is reported by the code.
    pub(super) fn death(&mut self, code: u8) -> Option<Death> {
        let signal =
            match Signal::from_named_raw(i32::from(code) - 128).filter(|&signal| rule::is_fatal(signal)) {
                Some(signal) if self.typed == Some(signal.as_raw()) => {
                    return Some(Death { signal, is_for_group: true });
                }
                Some(signal) if self.witness.has_seen(signal) => signal,
                // Ctrl-C during the release must end a loop too.
                _ if code != exit::TRY_LATER && self.witness.came_too_late(Signal::INT) => Signal::INT,
                _ => return None,
            };
        (!self.ignored.contains(signal)).then_some(Death { signal, is_for_group: false })
    }
}
