//! The last steps of a process that must abort.

use std::io;
use std::time::Duration;

use super::real::start_thread;

/// Aborts the process after `delay`, even if the caller is blocked by then. Fails if no thread can start.
pub(crate) fn abort_after(delay: Duration) -> io::Result<()> {
    let started = std::time::Instant::now();
    start_thread("redlock-abort", move || {
        std::thread::sleep(delay.saturating_sub(started.elapsed()));
        std::process::abort();
    })
}

/// Writes a short text to stderr, and ignores errors. This can block.
pub(crate) fn write_to_stderr(text: &str) {
    // A thread that is stuck may hold the standard library's lock on stderr.
    #[cfg(unix)]
    let _ = rustix::io::retry_on_intr(|| rustix::io::write(io::stderr(), text.as_bytes()));
    #[cfg(not(unix))]
    let _ = io::Write::write_all(&mut io::stderr(), text.as_bytes());
}
