//! How the command ends: exit codes and error messages.

use std::future::Future;
use std::io::{self, ErrorKind, Write as _};
use std::process::ExitCode;
use std::time::Duration;
use std::{env, fmt};

use redlock::node::NodeError;
use redlock::{AcquireError, BuildError, Quorum};
use rustix::io::Errno;
use tracing::Level;

use crate::environment::{LOCK_NAME, PASSWORD};
use crate::hints;
use crate::log;
use crate::output;
use crate::terminal;

/// Any failure without a code of its own.
pub(crate) const FAILURE: u8 = 1;

// The codes are those of sysexits.h, which names them EX_USAGE, EX_UNAVAILABLE, EX_TEMPFAIL and
// EX_CONFIG.
/// The command line is wrong.
const USAGE: u8 = 64;
/// Too few nodes can be reached.
pub(crate) const UNAVAILABLE: u8 = 69;
/// The lock was lost while the command ran, its supervision has failed, or an operator must act
/// first.
pub(crate) const TRY_LATER: u8 = 75;
/// The configuration is wrong, or there is none.
pub(crate) const CONFIGURATION: u8 = 78;
/// The command has run for too long. The code is that of timeout(1).
pub(crate) const TIMED_OUT: u8 = 124;
/// The exit code of shells for a program that exists, but cannot be started.
pub(crate) const CANNOT_EXECUTE: u8 = 126;
/// The exit code of shells for a program that does not exist.
pub(crate) const NOT_FOUND: u8 = 127;

/// The exit codes that all subcommands share, for `--help`.
pub(crate) const HELP: &str = "Exit codes: 0 success, 1 failure, 64 usage, 69 nodes unreachable, 75 lock lost, 78 configuration, 128 + N ended by signal N";

/// Prints what clap reports: an error, or the help or version that was asked for.
pub(crate) fn print_clap(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let mut hidden = text.clone();
    for word in env::args_os().skip(1) {
        hidden = without_login(hidden, &word.to_string_lossy());
    }

    let escaped = terminal::escape(&hidden);
    if escaped == text {
        // Clap colours its text.
        output::check(error.print());
    } else {
        // The error repeats control characters or a password that were typed.
        let _ = write!(io::stderr(), "{escaped}");
    }
    if error.use_stderr() { USAGE.into() } else { ExitCode::SUCCESS }
}

/// Hides what precedes the `@` of a misplaced argument. It may be a URL, or the part of one after
/// an unquoted blank.
fn without_login(text: String, argument: &str) -> String {
    match argument.rsplit_once('@') {
        Some((login, host)) if !login.is_empty() => text.replace(argument, &format!("***@{host}")),
        _ => text,
    }
}

/// Explains why the command has failed.
pub(crate) fn failure(error: impl fmt::Display) -> ExitCode {
    log::message(Level::ERROR, error);
    ExitCode::FAILURE
}

/// Why a subcommand has failed. It determines the exit code.
pub(crate) enum CliError {
    /// Nodes cannot be reached.
    Unavailable(String),
    /// A setting must be changed, here or on a node.
    Misconfigured(String),
    /// The command line is wrong.
    Usage(String),
    /// `run` or `elect` itself has failed.
    Internal(String),
    /// Any other failure.
    Other(String),
    /// The user has ended the command, and needs no message.
    Interrupted(u8),
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<BuildError> for CliError {
    fn from(error: BuildError) -> Self {
        let message = error.to_string();
        match error {
            BuildError::InitIncomplete { nodes } => Self::Unavailable(with_hints(message, &nodes)),
            BuildError::NoQuorum { quorum, nodes } => {
                Self::Unavailable(with_hints(describe_no_quorum(quorum, &nodes), &nodes))
            }
            BuildError::Misconfigured { nodes } => Self::Misconfigured(with_hints(message, &nodes)),
            BuildError::Unguardable { .. } => Self::Misconfigured(hints::append(message, ["restartGuard"])),
            BuildError::LocksHeld { .. } | BuildError::Threads(_) => Self::Other(message),
            BuildError::NotBuilt { feature } => Self::Misconfigured(format!(
                "this redlock was built without {feature}: install it with `cargo install --path redlock-cli --locked --features {feature}`"
            )),
            _ => Self::Misconfigured(message),
        }
    }
}

impl From<AcquireError> for CliError {
    fn from(error: AcquireError) -> Self {
        let message = hints::append(error.to_string(), error.advised_key());
        if error.readiness().is_some_and(|readiness| readiness.needs_people()) {
            // A later attempt would fail too, until a setting is changed.
            return Self::Misconfigured(message);
        }

        match error {
            AcquireError::LostBeforeStart { .. }
            | AcquireError::Unavailable { .. }
            | AcquireError::Overloaded { .. } => Self::Unavailable(message),
            AcquireError::InvalidName(_) | AcquireError::SharingUnsupported { .. } => Self::Usage(message),
            AcquireError::InvalidTtl(_)
            | AcquireError::TtlAboveMax { .. }
            | AcquireError::DelayTooLong { .. }
            | AcquireError::LeastTimeAboveMax { .. }
            | AcquireError::EndsWithHolder { .. }
            | AcquireError::PeriodNotKept { .. }
            | AcquireError::CannotListPeriods { .. }
            | AcquireError::NodeSetChanged { .. } => Self::Misconfigured(message),
            _ => Self::Other(message),
        }
    }
}

impl CliError {
    /// The error for a query that these nodes have made fail.
    pub(crate) fn of_nodes(nodes: &[NodeError], message: String) -> Self {
        let message = with_hints(message, nodes);
        let is_transient = nodes.iter().all(|node| node.kind.is_transient());
        if is_transient { Self::Unavailable(message) } else { Self::Misconfigured(message) }
    }

    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Unavailable(message)
            | Self::Misconfigured(message)
            | Self::Usage(message)
            | Self::Internal(message)
            | Self::Other(message) => message,
            Self::Interrupted(_) => "interrupted",
        }
    }

    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Unavailable(_) => UNAVAILABLE,
            Self::Misconfigured(_) => CONFIGURATION,
            Self::Usage(_) => USAGE,
            Self::Internal(_) => TRY_LATER,
            Self::Other(_) => FAILURE,
            Self::Interrupted(code) => *code,
        }
    }

    /// Prints the message and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        if !matches!(self, Self::Interrupted(_)) {
            log::message(Level::ERROR, self.message());
        }
        self.code().into()
    }
}

/// Names the nodes that did not reply, grouped by their errors. The library's message ends with
/// advice for programs.
fn describe_no_quorum(quorum: Quorum, failed: &[NodeError]) -> String {
    let mut groups = Vec::new();
    for error in failed {
        let alike = failed.iter().filter(|other| other.detail == error.detail);
        let addresses: Vec<_> = alike.map(|other| &*other.node).collect();
        let group = format!("{}: {}", addresses.join(", "), error.detail);
        if !groups.contains(&group) {
            groups.push(group);
        }
    }

    let s = if quorum.nodes() == 1 { "" } else { "s" };
    format!(
        "no quorum: {} of {} node{s} must answer, and {} did not: {}",
        quorum.size(),
        quorum.nodes(),
        failed.len(),
        groups.join("; ")
    )
}

/// Adds how to follow the advice in these errors with the command.
pub(crate) fn with_hints(message: String, nodes: &[NodeError]) -> String {
    hints::append(message + nested_login_hint(nodes), nodes.iter().filter_map(NodeError::advised_key))
}

/// Explains a missing login under another `run` or `elect`, which has removed the password from the
/// environment.
fn nested_login_hint(nodes: &[NodeError]) -> &'static str {
    let is_nested = env::var_os(LOCK_NAME).is_some() && env::var_os(PASSWORD).is_none();
    if !is_nested || !nodes.iter().any(NodeError::needs_login) {
        return "";
    }

    "; the outer redlock does not pass REDLOCK_PASSWORD on to its command, so set REDLOCK_PASSWORD_FILE instead"
}

/// Runs a subcommand on this thread, and reports its error.
pub(crate) fn block_on(work: impl Future<Output = Result<ExitCode, CliError>>) -> ExitCode {
    complete(work).unwrap_or_else(CliError::report)
}

/// As [`block_on`], for `run` and `elect`. No error exits with 1, which means that another client
/// holds the lock.
pub(crate) fn block_on_supervising(work: impl Future<Output = Result<ExitCode, CliError>>) -> ExitCode {
    complete(work).unwrap_or_else(|error| match error {
        CliError::Other(message) => CliError::Internal(message).report(),
        error => error.report(),
    })
}

fn complete(work: impl Future<Output = Result<ExitCode, CliError>>) -> Result<ExitCode, CliError> {
    // The runtime panics if it lacks one of its six descriptors.
    drop((io::pipe()?, io::pipe()?, io::pipe()?));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);

    // A write to a disk that hangs must not keep this process alive.
    runtime.shutdown_timeout(Duration::from_millis(500));

    result.map_err(|error| match error {
        CliError::Misconfigured(message) if names_lack_of_descriptors(&message) => CliError::Other(message),
        error => error,
    })
}

/// Whether a file of the configuration could not be opened for a reason that may pass.
fn names_lack_of_descriptors(message: &str) -> bool {
    [Errno::MFILE, Errno::NFILE]
        .into_iter()
        .any(|errno| message.contains(&io::Error::from(errno).to_string()))
}

/// The exit code of a process that this signal has ended, as shells have it.
pub(crate) fn signal_code(number: i32) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX).saturating_add(128)
}

/// Reports lost output, and turns success into failure. A reader that has gone (`| head`) is no
/// error.
pub(crate) fn finish(code: ExitCode) -> ExitCode {
    let Some(error) = output::failure() else { return code };
    if error.kind() == ErrorKind::BrokenPipe {
        return code;
    }

    let failure = failure(format_args!("cannot write the output: {error}"));
    if code == ExitCode::SUCCESS { failure } else { code }
}
