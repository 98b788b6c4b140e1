//! Standard output. A failed write makes the command fail, but only after it has finished its work.

use std::fmt;
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::sync::OnceLock;

use tokio::io::Interest;
use tokio::net::unix::pipe;

use crate::exit;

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

pub(crate) fn has_failed() -> bool {
    FAILURE.get().is_some()
}

/// Completes when the reader of a pipe has gone. Never completes for a file.
pub(crate) async fn closed() {
    // The checked constructor would make the pipe non-blocking for all processes that share it.
    match io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked) {
        Ok(stdout) if stdout.ready(Interest::ERROR).await.is_ok() => {}
        _ => std::future::pending().await,
    }
}

/// Reports lost output, and turns success into failure. A reader that has gone (`| head`) is no error.
pub(crate) fn finish(code: ExitCode) -> ExitCode {
    let Some(error) = FAILURE.get().filter(|error| error.kind() != ErrorKind::BrokenPipe) else {
        return code;
    };
    let failure = exit::failure(format_args!("cannot write the output: {error}"));
    if code == ExitCode::SUCCESS { failure } else { code }
}
