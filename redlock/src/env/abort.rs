//! The last steps of a process that must abort.

use std::io;
use std::time::Duration;

use super::real::start_thread;

/// Aborts the process after `delay`, even if the caller is blocked by then. Fails if no thread can
/// start.
pub(crate) fn abort_after(delay: Duration) -> io::Result<()> {
    let started = std::time::Instant::now();
    start_thread("redlock-abort", move || {
        std::thread::sleep(delay.saturating_sub(started.elapsed()));
        std::process::abort();
    })
}

/// Writes a short text to stderr, and ignores errors. This can block. It also changes how the whole
/// process handles some signals, so only call it just before an abort.
pub(crate) fn write_to_stderr(text: &str) {
    #[cfg(unix)]
    ignore_write_signals();

    // A thread that is stuck may hold the standard library's lock on stderr.
    #[cfg(unix)]
    let _ = rustix::io::retry_on_intr(|| rustix::io::write(io::stderr(), text.as_bytes()));
    #[cfg(not(unix))]
    let _ = io::Write::write_all(&mut io::stderr(), text.as_bytes());
}

/// Keeps a write from killing the process before its log is flushed, or from stopping it before it
/// aborts.
///
/// These signals come from a closed pipe or socket, a file at its size limit, and a terminal that
/// refuses background jobs. Blocking them in this thread would not be enough on macOS, which sends
/// SIGPIPE to any thread.
#[cfg(unix)]
#[allow(unsafe_code, reason = "the standard library and rustix cannot ignore a signal")]
fn ignore_write_signals() {
    for signal in [libc::SIGPIPE, libc::SIGXFSZ, libc::SIGTTOU] {
        // SAFETY: Ignoring a signal runs no code, and none of these reports a memory fault.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}
