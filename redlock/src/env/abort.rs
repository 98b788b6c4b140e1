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
    // Unless the program ignores SIGPIPE, the write would kill it before its log is flushed.
    #[cfg(unix)]
    if is_stderr_broken() {
        return;
    }

    // A thread that is stuck may hold the standard library's lock on stderr.
    #[cfg(unix)]
    let _ = rustix::io::retry_on_intr(|| rustix::io::write(io::stderr(), text.as_bytes()));
    #[cfg(not(unix))]
    let _ = io::Write::write_all(&mut io::stderr(), text.as_bytes());
}

/// Whether stderr is a pipe or socket whose other end has been closed.
#[cfg(unix)]
fn is_stderr_broken() -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let stderr = io::stderr();
    let mut polled = [PollFd::new(&stderr, PollFlags::OUT)];
    let no_wait = Timespec { tv_sec: 0, tv_nsec: 0 };
    let _ = rustix::io::retry_on_intr(|| poll(&mut polled, Some(&no_wait)));
    polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}
