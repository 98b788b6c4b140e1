//! Standard output. A failed write makes the command fail, but only after it has finished its work.

use std::fmt;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::sync::OnceLock;

use tokio::io::Interest;
use tokio::net::unix::pipe;

/// The first write that has failed.
static FAILURE: OnceLock<io::Error> = OnceLock::new();

pub(crate) fn print(text: impl fmt::Display) {
    let mut stdout = io::stdout().lock();
    check(write!(stdout, "{text}").and_then(|()| stdout.flush()));
}

pub(crate) fn line(text: impl fmt::Display) {
    print(format_args!("{text}\n"));
}

/// Records the result of a write that was made elsewhere.
pub(crate) fn check(written: io::Result<()>) {
    if let Err(error) = written {
        FAILURE.get_or_init(|| error);
    }
}

/// The error of the first write that has failed.
pub(crate) fn failure() -> Option<&'static io::Error> {
    FAILURE.get()
}

/// Completes when the reader of a pipe has gone. Never completes for a file.
pub(crate) async fn closed() {
    // The checked constructor would make the pipe non-blocking for all processes that share it.
    match io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked) {
        Ok(stdout) if stdout.ready(Interest::ERROR).await.is_ok() => {}
        _ => std::future::pending().await,
    }
}
