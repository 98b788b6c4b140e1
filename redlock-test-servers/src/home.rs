//! The directory, log, clock and process of a test server. The process can be killed, paused and
//! restarted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::ServerError;
use super::clock::ServerClock;
use super::process::ServerProcess;
use crate::mutex::lock;

/// How many lines of a log are shown in an error.
const LOG_LINES: usize = 15;

/// Dropping this kills the process and removes the directory. `server` is the name for error
/// messages.
#[derive(Debug)]
pub(super) struct Home {
    // Declared before the directory, so that the process ends before its files are removed.
    process: Mutex<Option<ServerProcess>>,
    /// The server's own clock, if it has one.
    pub(super) clock: Option<ServerClock>,
    directory: TempDir,
}

impl Home {
    /// Creates an empty directory, without a process. `kind` becomes part of its name.
    pub(super) fn create(kind: &str, clock_shim: Option<&Path>) -> Result<Self, ServerError> {
        let directory = tempfile::Builder::new().prefix(&format!("redlock-{kind}-")).tempdir();
        let directory = directory.map_err(|error| failed(kind, "make a temporary directory", error))?;

        let clock = clock_shim.map(|shim| ServerClock::create(shim, directory.path().join("clock")));
        let clock = clock.transpose().map_err(|error| failed(kind, "create its clock", error))?;
        Ok(Self { process: Mutex::new(None), clock, directory })
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn pid(&self) -> Option<u32> {
        lock(&self.process).as_ref().map(ServerProcess::pid)
    }

    pub(super) fn is_running(&self) -> bool {
        lock(&self.process).as_ref().is_some_and(ServerProcess::is_running)
    }

    /// Whether the process runs and is not paused.
    pub(super) fn is_responsive(&self) -> bool {
        lock(&self.process).as_ref().is_some_and(|process| process.is_running() && !process.is_paused)
    }

    pub(super) fn kill(&self) {
        lock(&self.process).take();
    }

    pub(super) fn with_process(
        &self,
        server: &str,
        action: &str,
        run: impl FnOnce(&mut ServerProcess) -> io::Result<()>,
    ) -> Result<(), ServerError> {
        match &mut *lock(&self.process) {
            Some(process) => run(process).map_err(|error| failed(server, action, error)),
            None => Err(ServerError::NotRunning { server: server.to_owned() }),
        }
    }

    pub(super) fn with_clock(
        &self,
        server: &str,
        change: impl FnOnce(&ServerClock) -> io::Result<()>,
    ) -> Result<(), ServerError> {
        let clock = self.clock.as_ref().ok_or_else(|| ServerError::NoClock { server: server.to_owned() })?;
        change(clock).map_err(|error| failed(server, "change its clock", error))
    }

    /// Kills the process if it is running, starts `command` here with a new log, and waits until it
    /// is ready. Other threads cannot kill or pause it meanwhile. After an error no process is
    /// running.
    pub(super) fn start(
        &self,
        server: &str,
        command: &mut Command,
        timeout: Duration,
        is_ready: impl Fn() -> bool,
    ) -> Result<(), ServerError> {
        let mut process = lock(&self.process);
        process.take();

        self.redirect_to_log(command).map_err(|error| failed(server, "create its log", error))?;
        command.current_dir(self.path());
        if let Some(clock) = &self.clock {
            clock.preload(command);
        }

        let started = ServerProcess::spawn(command, self.path());
        let started = started.map_err(|error| failed(server, "start the process", error))?;
        self.wait(server, timeout, Duration::from_millis(2), || started.is_running(), is_ready)?;

        // The dynamic loader ignores a library that it cannot load.
        if let Some(clock) = &self.clock
            && !clock.is_used_by(started.pid()).map_err(|error| failed(server, "read its clock", error))?
        {
            let shim = clock.shim.display();
            let reason = format!("it has not loaded the clock shim {shim}, so that its clock cannot be set");
            return Err(self.not_started(server, reason));
        }

        *process = Some(started);
        Ok(())
    }

    fn redirect_to_log(&self, command: &mut Command) -> io::Result<()> {
        let log = File::create(self.log_file())?;
        let errors = log.try_clone()?;
        command.stdout(log).stderr(errors);
        Ok(())
    }

    /// As [`start`](Self::start), without waiting. A member of an ensemble cannot get ready alone.
    pub(super) fn launch(&self, server: &str, command: &mut Command) -> Result<(), ServerError> {
        self.start(server, command, Duration::ZERO, || true)
    }

    /// Waits for a process that was launched. Kills it after an error.
    pub(super) fn wait_until_ready(
        &self,
        server: &str,
        timeout: Duration,
        is_ready: impl Fn() -> bool,
    ) -> Result<(), ServerError> {
        let interval = Duration::from_millis(20);
        self.wait(server, timeout, interval, || self.is_running(), is_ready).inspect_err(|_| self.kill())
    }

    fn wait(
        &self,
        server: &str,
        timeout: Duration,
        interval: Duration,
        is_running: impl Fn() -> bool,
        is_ready: impl Fn() -> bool,
    ) -> Result<(), ServerError> {
        let deadline = Instant::now() + timeout;
        while !is_ready() {
            if !is_running() {
                return Err(self.not_started(server, "the process ended".to_owned()));
            }
            if Instant::now() >= deadline {
                return Err(self.not_started(server, format!("it was not ready within {timeout:?}")));
            }
            thread::sleep(interval);
        }
        Ok(())
    }

    /// The log so far.
    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_file()).unwrap_or_default()).into_owned()
    }

    fn not_started(&self, server: &str, reason: String) -> ServerError {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let log = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        ServerError::NotStarted { server: server.to_owned(), reason, log }
    }

    fn log_file(&self) -> PathBuf {
        self.path().join("server.log")
    }
}

pub(super) fn failed(server: &str, action: &str, source: io::Error) -> ServerError {
    ServerError::Io { server: server.to_owned(), action: action.to_owned(), source }
}

/// Implements process control and `Debug` for a server with a field `home` and a method `address`.
macro_rules! impl_process_control {
    ($server:ident, $kind:literal) => {
        impl $server {
            /// The process id. `None` after [`kill`](Self::kill).
            pub fn pid(&self) -> Option<u32> {
                self.home.pid()
            }

            /// Whether the process exists. That includes a paused one.
            pub fn is_running(&self) -> bool {
                self.home.is_running()
            }

            /// Kills the process as in a crash (SIGKILL), and returns once it has ended. No effect
            /// if it is not running.
            pub fn kill(&self) {
                self.home.kill();
            }

            /// Pauses the process (SIGSTOP), and returns once it has stopped. The kernel still
            /// accepts connections for it.
            ///
            /// # Errors
            /// [`ServerError::NotRunning`] after a kill.
            pub fn pause(&self) -> Result<(), ServerError> {
                self.home.with_process(&self.name(), "pause", |process| process.pause())
            }

            /// Continues a paused process (SIGCONT). It then runs the requests that have queued up.
            ///
            /// # Errors
            /// [`ServerError::NotRunning`] after a kill.
            pub fn resume(&self) -> Result<(), ServerError> {
                self.home.with_process(&self.name(), "resume", |process| process.resume())
            }

            fn name(&self) -> String {
                format!("{} on {}", $kind, self.address())
            }

            pub(super) fn failed(&self, action: &str, source: std::io::Error) -> ServerError {
                crate::home::failed(&self.name(), action, source)
            }
        }

        impl std::fmt::Debug for $server {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($server))
                    .field("address", &self.address())
                    .field("pid", &self.pid())
                    .finish_non_exhaustive()
            }
        }
    };
}
pub(super) use impl_process_control;
