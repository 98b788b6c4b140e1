use std::fmt;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

/// A server could not be started, controlled or queried.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The program of the server is not installed.
    #[error(
        "none of {programs:?} was found on PATH or in the usual directories; install it: {install}. \
         Without root it is enough to put the program into a directory that is on PATH"
    )]
    NotInstalled {
        /// The program names that were searched for.
        programs: &'static [&'static str],
        /// The commands to install it.
        install: &'static str,
    },
    /// The process ended, or was not ready in time.
    #[error("{server} did not start: {reason}; the end of its log:\n{log}")]
    NotStarted {
        /// The program and its address.
        server: String,
        /// The observed problem.
        reason: String,
        /// The last lines of its log.
        log: String,
    },
    /// The server was killed, or has ended by itself.
    #[error("{server} is not running; start it again with `restart`")]
    NotRunning {
        /// The program and its address.
        server: String,
    },
    /// The server uses the machine's clock, which a test cannot change.
    #[error(
        "{server} has the machine's clock; start it with `RedisOptions::clock_shim` to give it one of its own"
    )]
    NoClock {
        /// The program and its address.
        server: String,
    },
    /// The server replied to a command with an error.
    #[error("{server} answered `{command}` with: {message}")]
    Refused {
        /// The program and its address.
        server: String,
        /// The name of the command, without its arguments, which may be secret.
        command: String,
        /// The error message of the server.
        message: String,
    },
    /// The operating system reported an error, or the server did not reply in time.
    #[error("{server}: cannot {action}: {source}")]
    Io {
        /// The program and its address.
        server: String,
        /// The action that failed.
        action: String,
        /// The reason.
        source: io::Error,
    },
}

impl fmt::Debug for ServerError {
    /// Prints the message, because Rust shows `Debug` for an error that is unwrapped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:#}")
    }
}

/// How long servers may take to find each other. It is long because the machine may be busy with
/// other tests.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until a condition is true.
pub(super) fn eventually(
    what: &str,
    server: &str,
    mut holds: impl FnMut() -> Result<bool, ServerError>,
) -> Result<(), ServerError> {
    let started = Instant::now();
    while !holds()? {
        if started.elapsed() >= TIMEOUT {
            let server = format!("redis on {server}");
            return Err(ServerError::Io {
                server,
                action: format!("wait until {what}"),
                source: io::ErrorKind::TimedOut.into(),
            });
        }

        // Each check opens connections, and a cluster or a sentinel needs seconds.
        thread::sleep((started.elapsed() / 10).clamp(Duration::from_millis(5), Duration::from_millis(50)));
    }
    Ok(())
}
