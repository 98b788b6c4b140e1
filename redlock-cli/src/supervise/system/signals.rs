//! Catches signals, so that they can be forwarded to the command.

use std::ffi::c_void;
use std::future::poll_fn;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use nix::libc::{self, siginfo_t};
use nix::sys::signal::{self as system, SaFlags, SigAction, SigHandler, SigSet};
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use super::tty;
use crate::signal_mask::without_signals;
use crate::supervise::signal_rule;

/// Signals that are caught as long as the process lives.
pub(crate) struct Signals {
    wanted: Vec<Signal>,
    streams: Vec<(Signal, tokio::signal::unix::Signal)>,
    /// The signals that this process ignored at its start.
    pub(crate) ignored: SignalSet,
}

impl Signals {
    /// Catches these signals, except the ignored ones. `nohup` and shells have background commands
    /// ignore signals, and processes that are started from here must inherit that.
    pub(crate) fn catch(wanted: &[Signal]) -> io::Result<Self> {
        let ignored = ignored_signals();
        let mut signals = Self { wanted: wanted.to_vec(), streams: Vec::new(), ignored };
        signals.add(false)?;
        Ok(signals)
    }

    /// Catches the signals of the rule, in the same way.
    pub(crate) fn catch_handled() -> io::Result<Self> {
        Self::catch(&signal_rule::forwarded(tty::has_terminal()))
    }

    /// Catches the ignored ones too: the command may handle them all the same. Call it once
    /// everything that inherits them has started.
    pub(crate) fn catch_ignored(&mut self) -> io::Result<()> {
        self.add(true)
    }

    /// Catches either the wanted signals that were ignored at the start, or the other wanted ones.
    fn add(&mut self, ignored: bool) -> io::Result<()> {
        // A signal would be lost if it arrived while its handler is being installed.
        without_signals(|| {
            for &number in &self.wanted {
                if self.ignored.contains(number) == ignored {
                    let stream = signal(SignalKind::from_raw(number.as_raw()))?;
                    self.streams.push((number, stream));
                }
            }
            Ok(())
        })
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

/// The signals that this process ignores now.
fn ignored_signals() -> SignalSet {
    let all = system::Signal::iterator().filter_map(|signal| Signal::from_named_raw(signal as i32));
    all.filter(|&signal| is_ignored(signal)).fold(SignalSet::default(), SignalSet::with)
}

#[allow(unsafe_code, reason = "no wrapper reads an action without changing it")]
fn is_ignored(signal: Signal) -> bool {
    // SAFETY: Zeroes are a valid action. Without a new action, the call only writes the present one
    // to it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal.as_raw(), std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

/// Runs `send`, which sends this signal. The signal then has its default action, although this
/// process catches it.
pub(crate) fn with_default_action(signal: Signal, send: impl FnOnce()) {
    with_handler(signal, SigHandler::SigDfl, || without_signals(send));
}

/// Runs `send`, which sends this signal. This process does not get it.
pub(crate) fn ignoring(signal: Signal, send: impl FnOnce()) {
    with_handler(signal, SigHandler::SigIgn, send);
}

/// Replaces the handler of a signal while `work` runs.
fn with_handler(signal: Signal, handler: SigHandler, work: impl FnOnce()) {
    let caught = set_action(signal, &SigAction::new(handler, SaFlags::empty(), SigSet::empty()));
    work();
    if let Ok(caught) = caught {
        let _ = set_action(signal, &caught);
    }
}

pub(crate) fn restore_default(signal: Signal) -> io::Result<()> {
    install(signal, SigHandler::SigDfl)
}

/// Prints a line with the signal's number and its sender's process id, whenever the signal arrives.
pub(crate) fn print_on_arrival(signal: Signal) -> io::Result<()> {
    #[allow(unsafe_code, reason = "the sender of a signal has no safe and portable wrapper")]
    extern "C" fn print(number: i32, info: *mut siginfo_t, _context: *mut c_void) {
        // SAFETY: The kernel passes an initialised structure to a handler with SA_SIGINFO.
        let sender = unsafe { (*info).si_pid() };

        // A handler must not allocate or lock.
        let mut line = [0; 16];
        let _ = writeln!(line.as_mut_slice(), "{number:04} {sender:010}");
        let _ = rustix::io::write(rustix::stdio::stdout(), &line);
    }

    install(signal, SigHandler::SigAction(print))
}

/// Sets the handler of a signal, and unblocks it.
fn install(signal: Signal, handler: SigHandler) -> io::Result<()> {
    set_action(signal, &SigAction::new(handler, SaFlags::SA_RESTART, SigSet::all()))?;
    Ok(SigSet::from(system::Signal::try_from(signal.as_raw())?).thread_unblock()?)
}

/// The mask of the signals that have arrived since [`take_recorded`].
static RECORDED: AtomicU64 = AtomicU64::new(0);

/// Records the signals of the rule from now on, and unblocks them. Unlike [`Signals`], this has no
/// delay.
pub(crate) fn record_handled() -> io::Result<()> {
    extern "C" fn record(number: i32) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        RECORDED.fetch_or(bit(signal), Ordering::SeqCst);

        // A mask has no order. SIGSTOP cannot be caught, so its bit is free to show which of these
        // two came last.
        if signal == Signal::TSTP {
            RECORDED.fetch_or(bit(Signal::STOP), Ordering::SeqCst);
        } else if signal == Signal::CONT {
            RECORDED.fetch_and(!bit(Signal::STOP), Ordering::SeqCst);
        }
    }

    for signal in signal_rule::forwarded(tty::has_terminal()) {
        install(signal, SigHandler::Handler(record))?;
    }
    Ok(())
}

/// The mask of the signals that were recorded since the last call. It has SIGSTOP if no SIGCONT has
/// followed a SIGTSTP.
pub(crate) fn take_recorded() -> u64 {
    RECORDED.swap(0, Ordering::SeqCst)
}

/// Returns the previous action.
#[allow(unsafe_code, reason = "sigaction has no safe wrapper")]
fn set_action(signal: Signal, action: &SigAction) -> nix::Result<SigAction> {
    let signal = system::Signal::try_from(signal.as_raw())?;
    // SAFETY: The action has no handler, an async-signal-safe one of this file, or the one that was
    // installed before.
    unsafe { system::sigaction(signal, action) }
}

/// A set of signals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SignalSet(u64);

impl SignalSet {
    /// The set that the kernel prints as this number.
    pub(crate) fn from_mask(mask: u64) -> Self {
        Self(mask)
    }

    pub(crate) fn with(self, signal: Signal) -> Self {
        Self(self.0 | bit(signal))
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// Removes a signal, and returns whether it was there.
    pub(crate) fn take(&mut self, signal: Signal) -> bool {
        let was_there = self.contains(signal);
        self.0 &= !bit(signal);
        was_there
    }

    pub(crate) fn contains(self, signal: Signal) -> bool {
        self.0 & bit(signal) != 0
    }
}

/// The bit of a signal in the kernel's masks, where signal 1 is the lowest. Zero if it has none.
fn bit(signal: Signal) -> u64 {
    let Ok(shift) = u32::try_from(signal.as_raw() - 1) else { return 0 };
    1_u64.checked_shl(shift).unwrap_or(0)
}
