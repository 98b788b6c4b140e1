//! Catches signals, so that they can be forwarded to the command.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{SignalKind, signal};

/// The signals that a command may want to receive. SIGTTIN and SIGTTOU are not among them: they concern the foreground group, which is
/// the command's.
pub(super) const FORWARDED: &[Signal] = &[
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::WINCH,
    Signal::URG,
    Signal::IO,
    Signal::TSTP,
    Signal::CONT,
];

/// The forwarded signals that end a process by default.
const FATAL: &[Signal] =
    &[Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::ALARM];

pub(super) fn is_fatal(number: i32) -> bool {
    FATAL.iter().any(|signal| signal.as_raw() == number)
}

/// Signals that are caught as long as the process lives.
pub(crate) struct Signals {
    wanted: &'static [Signal],
    streams: Vec<(Signal, tokio::signal::unix::Signal)>,
    /// The signals that this process ignored at its start.
    ignored: SignalSet,
}

impl Signals {
    /// Catches these signals, but for those that are ignored. `nohup` and shells have background commands ignore signals, and processes
    /// that are started from here must inherit that.
    pub(crate) fn catch(wanted: &'static [Signal]) -> io::Result<Self> {
        let mut signals = Self { wanted, streams: Vec::new(), ignored: ignored_by("self") };
        signals.add(false)?;
        Ok(signals)
    }

    /// Catches the ignored ones too: the command may handle them all the same. Call it once everything that inherits them has started.
    pub(crate) fn catch_ignored(&mut self) -> io::Result<()> {
        self.add(true)
    }

    fn add(&mut self, ignored: bool) -> io::Result<()> {
        // A signal would be lost if it arrived while its handler is being installed.
        without_signals(|| {
            for &number in self.wanted.iter().filter(|&&number| self.ignored.contains(number) == ignored) {
                self.streams.push((number, signal(SignalKind::from_raw(number.as_raw()))?));
            }
            Ok(())
        })
    }

    /// Whether this signal would have ended the process, had it not been caught.
    pub(super) fn is_fatal(&self, number: i32) -> bool {
        is_fatal(number) && Signal::from_named_raw(number).is_none_or(|signal| !self.ignored.contains(signal))
    }

    /// The next signal. Cancel safe.
    pub(crate) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (number, stream) in &mut self.streams {
                if let Poll::Ready(Some(())) = stream.poll_recv(context) {
                    return Poll::Ready(*number);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Delays signals to this thread until `work` is done. Threads that `work` starts never get any.
pub(crate) fn without_signals<T>(work: impl FnOnce() -> T) -> T {
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let result = work();
    if let Ok(mask) = mask {
        let _ = mask.thread_set_mask();
    }
    result
}

/// A set of signals, as the kernel prints it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SignalSet(u64);

impl SignalSet {
    fn contains(self, signal: Signal) -> bool {
        let bit = u32::try_from(signal.as_raw() - 1).unwrap_or(u32::MAX);
        self.0.checked_shr(bit).is_some_and(|rest| rest & 1 == 1)
    }
}

/// Whether a process ignores a signal at the moment.
pub(super) fn is_ignored(process: Pid, number: i32) -> bool {
    let ignored = ignored_by(&process.as_raw_pid().to_string());
    Signal::from_named_raw(number).is_some_and(|signal| ignored.contains(signal))
}

/// The signals that a process ignores, by its name in `/proc`. Nothing is known on other systems than Linux.
fn ignored_by(process: &str) -> SignalSet {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    parse_ignored(&status).unwrap_or(SignalSet(0))
}

fn parse_ignored(status: &str) -> Option<SignalSet> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok().map(SignalSet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_ignored_is_read_from_the_mask() {
        let set = parse_ignored("Name:\ta\nSigIgn:\t0000000000001001\nSigCgt:\t0\n").unwrap();
        assert!(set.contains(Signal::HUP) && set.contains(Signal::PIPE));
        assert!(!set.contains(Signal::INT) && !set.contains(Signal::TERM));
        assert_eq!(parse_ignored("Name:\ta\n"), None);
    }
}
