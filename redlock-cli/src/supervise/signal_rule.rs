//! The rule for signals. The table in `commands/man/details/run.roff` states it for users. No I/O.

use rustix::process::Signal;

/// The signals that redlock always handles, by name.
pub(super) const HANDLED: [(&str, Signal); 13] = [
    ("HUP", Signal::HUP),
    ("INT", Signal::INT),
    ("QUIT", Signal::QUIT),
    ("ABRT", Signal::ABORT),
    ("TERM", Signal::TERM),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("ALRM", Signal::ALARM),
    ("WINCH", Signal::WINCH),
    ("URG", Signal::URG),
    ("IO", Signal::IO),
    ("TSTP", Signal::TSTP),
    ("CONT", Signal::CONT),
];

/// The signals that the kernel sends to a group that uses the terminal from the background.
pub(super) const TERMINAL_REQUESTS: [Signal; 2] = [Signal::TTIN, Signal::TTOU];

/// The signals that are passed on to the command. Without a terminal, that includes the
/// [`TERMINAL_REQUESTS`], which servers such as gunicorn take as commands.
pub(super) fn forwarded(has_terminal: bool) -> Vec<Signal> {
    let mut signals = HANDLED.map(|(_, signal)| signal).to_vec();
    if !has_terminal {
        signals.extend(TERMINAL_REQUESTS);
    }
    signals
}

/// The signal's name without `SIG`.
pub(super) fn name(signal: Signal) -> &'static str {
    HANDLED.iter().find(|(_, handled)| *handled == signal).map_or("?", |(name, _)| name)
}

/// The kind of command that runs under the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    /// The command of `run`. It has no reload signals by default, so a waiting job ends as under
    /// flock(1).
    Job,
    /// The command of `elect`.
    Service,
}

/// The meaning of a signal: a row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// A request to stop. A standby exits.
    Stop,
    /// A message to the service. A standby ignores it.
    Reload,
    /// A signal that kills a process without a handler. A standby exits. A leader stops if its
    /// command dies of it.
    Fatal,
    /// A signal that redlock's caller had set to be ignored. A standby ignores it.
    Ignored,
    /// A notification for the command's process group. A standby ignores it.
    Notice,
    /// Ctrl-Z. A command keeps its lock, and a standby stops waiting for it.
    Suspend,
    /// The end of a suspension.
    Resume,
}

/// The facts beside the signal's number that decide its meaning.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Context {
    /// The signal was ignored when redlock started, as under `nohup`, and the command has not
    /// changed that.
    pub(super) is_ignored: bool,
    /// The terminal that redlock was started on has closed.
    pub(super) has_hung_up: bool,
}

/// The defaults, and the signals that the user has named.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    pub(super) workload: Workload,
    pub(super) stop: Vec<Signal>,
    pub(super) reload: Vec<Signal>,
}

impl Rule {
    /// The meaning of a signal. The user's options and a hang-up take precedence over the defaults.
    pub(super) fn meaning(&self, signal: Signal, context: Context) -> Meaning {
        if self.stop.contains(&signal) {
            return Meaning::Stop;
        }
        if signal == Signal::HUP && context.has_hung_up && !context.is_ignored {
            // Nobody could end the process from that terminal any more.
            return Meaning::Stop;
        }
        if self.reload.contains(&signal) {
            return Meaning::Reload;
        }

        match default_meaning(signal, self.workload) {
            Meaning::Stop | Meaning::Fatal | Meaning::Suspend if context.is_ignored => Meaning::Ignored,
            meaning => meaning,
        }
    }
}

fn default_meaning(signal: Signal, workload: Workload) -> Meaning {
    match signal {
        // systemd's watchdog sends SIGABRT.
        Signal::TERM | Signal::INT | Signal::QUIT | Signal::ABORT => Meaning::Stop,
        Signal::HUP | Signal::USR1 | Signal::USR2 if workload == Workload::Service => Meaning::Reload,
        Signal::HUP | Signal::USR1 | Signal::USR2 | Signal::ALARM => Meaning::Fatal,
        Signal::TTIN | Signal::TTOU => Meaning::Reload,
        Signal::TSTP => Meaning::Suspend,
        Signal::CONT => Meaning::Resume,
        _ => Meaning::Notice,
    }
}

/// Whether this is a handled signal that kills a process without a handler.
pub(super) fn is_fatal(signal: Signal) -> bool {
    HANDLED.iter().any(|(_, handled)| *handled == signal)
        && matches!(default_meaning(signal, Workload::Job), Meaning::Stop | Meaning::Fatal)
}

/// Whether this is one of the [`TERMINAL_REQUESTS`].
pub(super) fn wants_terminal(signal: Signal) -> bool {
    TERMINAL_REQUESTS.contains(&signal)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOHUP: Context = Context { is_ignored: true, has_hung_up: true };

    fn service(stop: &[Signal]) -> Rule {
        Rule { workload: Workload::Service, stop: stop.to_vec(), reload: Vec::new() }
    }

    #[test]
    fn hang_up_stops_unless_ignored() {
        let meaning = |context| service(&[]).meaning(Signal::HUP, context);
        assert_eq!(meaning(Context::default()), Meaning::Reload);
        assert_eq!(meaning(Context { has_hung_up: true, ..Context::default() }), Meaning::Stop);
        assert_eq!(meaning(NOHUP), Meaning::Reload);
    }

    #[test]
    fn named_signal_overrides_ignored() {
        assert_eq!(service(&[]).meaning(Signal::INT, NOHUP), Meaning::Ignored);
        assert_eq!(service(&[Signal::INT]).meaning(Signal::INT, NOHUP), Meaning::Stop);
    }
}
