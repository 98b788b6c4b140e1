//! Catches signals, so that they can be forwarded to the command.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use nix::sys::signal::{self as system, SaFlags, SigAction, SigHandler, SigSet, SigmaskHow};
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use super::process::Process;
use super::rule::HANDLED;

/// Signals that are caught as long as the process lives.
pub(crate) struct Signals {
    wanted: Vec<Signal>,
    streams: Vec<(Signal, tokio::signal::unix::Signal)>,
    /// The signals that this process ignored at its start.
    ignored: SignalSet,
}

impl Signals {
    /// Catches these signals, except the ignored ones. `nohup` and shells have background commands ignore signals, and processes
    /// that are started from here must inherit that.
    pub(crate) fn catch(wanted: &[Signal]) -> io::Result<Self> {
        // Nothing is known on other systems than Linux.
        let ignored = Process::own().map(|own| own.ignored).unwrap_or_default();
        let mut signals = Self { wanted: wanted.to_vec(), streams: Vec::new(), ignored };
        signals.add(false)?;
        Ok(signals)
    }

    /// Catches the signals of the rule, in the same way.
    pub(super) fn catch_handled() -> io::Result<Self> {
        Self::catch(&HANDLED.map(|(_, signal)| signal))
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

    /// The signals that this process ignored at its start.
    pub(super) fn ignored(&self) -> SignalSet {
        self.ignored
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

/// Runs `send`, which sends this signal. The signal then has its default action, although this process catches it.
pub(super) fn with_default_action(signal: Signal, send: impl FnOnce()) {
    let caught = set_action(signal, &SigAction::new(SigHandler::SigDfl, SaFlags::empty(), SigSet::empty()));
    without_signals(send);
    if let Ok(caught) = caught {
        let _ = set_action(signal, &caught);
    }
}

static RECORDED: AtomicU64 = AtomicU64::new(0);

/// Records the signals of the rule from now on, and unblocks them. Unlike [`Signals`], this has no delay.
pub(super) fn record_handled() -> io::Result<()> {
    extern "C" fn record(number: i32) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        RECORDED.fetch_or(bit(signal), Ordering::SeqCst);
        if signal == Signal::TSTP {
            RECORDED.fetch_or(bit(Signal::STOP), Ordering::SeqCst);
        } else if signal == Signal::CONT {
            RECORDED.fetch_and(!bit(Signal::STOP), Ordering::SeqCst);
        }
    }
    let action = SigAction::new(SigHandler::Handler(record), SaFlags::SA_RESTART, SigSet::all());
    for (_, signal) in HANDLED {
        set_action(signal, &action)?;
        SigSet::from(system::Signal::try_from(signal.as_raw())?).thread_unblock()?;
    }
    Ok(())
}

/// The mask of the signals that were recorded since the last call. It has SIGSTOP if no SIGCONT has followed a SIGTSTP.
pub(super) fn take_recorded() -> u64 {
    RECORDED.swap(0, Ordering::SeqCst)
}

/// Returns the previous action.
#[allow(unsafe_code, reason = "sigaction has no safe wrapper")]
fn set_action(signal: Signal, action: &SigAction) -> nix::Result<SigAction> {
    let signal = system::Signal::try_from(signal.as_raw())?;
    // SAFETY: The action is the default, a handler that only changes an atomic, or the one that was installed before.
    unsafe { system::sigaction(signal, action) }
}

/// A set of signals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SignalSet(u64);

impl SignalSet {
    /// The set that the kernel prints as this number.
    pub(super) fn from_mask(mask: u64) -> Self {
        Self(mask)
    }

    pub(super) fn with(self, signal: Signal) -> Self {
        Self(self.0 | bit(signal))
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// Removes a signal, and returns whether it was there.
    pub(super) fn take(&mut self, signal: Signal) -> bool {
        let was_there = self.contains(signal);
        self.0 &= !bit(signal);
        was_there
    }

    pub(super) fn contains(self, signal: Signal) -> bool {
        self.0 & bit(signal) != 0
    }
}

fn bit(signal: Signal) -> u64 {
    u32::try_from(signal.as_raw() - 1).ok().and_then(|shift| 1_u64.checked_shl(shift)).unwrap_or(0)
}
