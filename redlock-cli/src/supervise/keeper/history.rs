//! The lasting effects of the signals that a command has got. No I/O and no clock.

use std::time::Duration;

use redlock::Instant;
use rustix::process::Signal;

use crate::supervise::ipc::messages::{Received, Target};
use crate::supervise::signal_rule::Meaning;
use crate::supervise::system::signals::SignalSet;

/// How long processes may keep the lock after a key, until a line names them.
const SILENT_WAIT: Duration = Duration::from_secs(3);
/// A front that dies so soon after a key was killed by its caller. Python's `subprocess.run` does
/// that after 0.25 s.
const CALLER_REACTION_TIME: Duration = Duration::from_secs(2);

/// A SIGTSTP to the job that no SIGCONT has followed.
#[derive(PartialEq, Eq)]
pub(super) enum Suspension {
    Direct,
    /// The keeper has sent it, so it may have overtaken a SIGCONT to the group.
    Forwarded,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) was_stop_requested: bool,
    /// The forwarded signals that count as a request to stop if the command dies of them.
    pub(super) fatal_signals: SignalSet,
    /// The forwarded signals that were meant as a message to the service.
    pub(super) reload_signals: SignalSet,
    /// The time of the latest request to stop, if that was a key.
    pub(super) interrupted_at: Option<Instant>,
    /// When to say which processes keep the lock after a key.
    pub(super) explain_at: Option<Instant>,
    /// Whether the terminal or the front is gone, so that nobody would notice a stop that never
    /// ends.
    pub(super) is_unattended: bool,
    pub(super) suspension: Option<Suspension>,
}

impl History {
    /// Updates the state before the signal is passed on.
    pub(super) fn record(&mut self, received: Received, meaning: Meaning, now: Instant) {
        match meaning {
            Meaning::Stop => {
                self.was_stop_requested = true;
                self.interrupted_at = received.is_key().then_some(now);
                if self.explain_at.is_none_or(|at| at <= now) {
                    self.explain_at = self.interrupted_at.map(|at| at.saturating_add(SILENT_WAIT));
                }
                if received.signal == Signal::HUP && received.has_hung_up {
                    self.is_unattended = true;
                }
            }
            Meaning::Fatal => self.fatal_signals = self.fatal_signals.with(received.signal),
            Meaning::Suspend if received.target == Target::CommandGroup => {
                self.suspension.get_or_insert(Suspension::Direct);
            }
            Meaning::Suspend => self.suspension = Some(Suspension::Forwarded),
            Meaning::Resume => self.suspension = None,
            Meaning::Reload => self.reload_signals = self.reload_signals.with(received.signal),
            Meaning::Ignored | Meaning::Notice => {}
        }
    }

    /// Whether the command has just begun to clean up after a key.
    pub(super) fn follows_key(&self, now: Instant) -> bool {
        let is_recent = self.interrupted_at.is_some_and(|at| now.saturating_since(at) < CALLER_REACTION_TIME);
        is_recent && self.suspension.is_none()
    }
}
