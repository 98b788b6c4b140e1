//! Common fixtures: the binary and its results, directories with locks, and fleets of servers.

use std::borrow::BorrowMut;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use serde_json::Value;
use tempfile::TempDir;

/// The binary with these arguments, but without any configuration and without input.
pub(crate) fn redlock<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_redlock"));
    // The width keeps help texts from being wrapped.
    command.args(arguments).stdin(Stdio::null()).env("COLUMNS", "1000");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("REDLOCK_")) {
        command.env_remove(name);
    }
    command
}

/// A command that another program starts, such as `unshare`.
pub(crate) fn wrapped(wrapper: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(inner.get_program()).args(inner.get_args()).stdin(Stdio::null());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = inner.get_current_dir() {
        command.current_dir(directory);
    }
    command
}

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Finished {
    /// `None` if a signal has ended it.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "code {:?}\nstdout: {}\nstderr: {}", self.code, self.stdout, self.stderr)
    }
}

impl From<Output> for Finished {
    fn from(Output { status, stdout, stderr }: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
    }
}

impl Finished {
    #[track_caller]
    pub(crate) fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self}");
        self
    }

    /// Fails unless stdout contains this.
    #[track_caller]
    pub(crate) fn prints(self, text: &str) -> Self {
        assert!(self.stdout.contains(text), "{text:?} is missing: {self}");
        self
    }

    /// Fails unless stderr contains this.
    #[track_caller]
    pub(crate) fn reports(self, text: &str) -> Self {
        assert!(self.stderr.contains(text), "{text:?} is missing: {self}");
        self
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self}"))
    }
}

/// Runs a command to its end.
pub(crate) fn finish(mut command: impl BorrowMut<Command>) -> Finished {
    command.borrow_mut().output().unwrap().into()
}

/// A temporary directory with locks of its own.
pub(crate) struct Sandbox {
    directory: TempDir,
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        std::fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    pub(crate) fn nodes(&self) -> String {
        format!("file://{}", self.path("locks").display())
    }

    /// A subcommand on the locks of this directory, and with it as the working directory.
    pub(crate) fn redlock(&self, subcommand: &str, arguments: &[&str]) -> Command {
        let mut command = redlock([subcommand, "--nodes", &self.nodes()]);
        command.args(arguments).current_dir(&self.directory);
        command
    }

    /// `redlock run` with options, a name and a command.
    pub(crate) fn run(&self, arguments: &[&str]) -> Command {
        self.redlock("run", arguments)
    }

    /// Whether nobody has the lock.
    pub(crate) fn is_free(&self, name: &str) -> bool {
        finish(self.run(&["-n", name, "true"])).code == Some(0)
    }
}

/// Servers that grant locks.
pub(crate) fn fleet(count: usize) -> RedisFleet {
    let fleet = RedisFleet::start(count).unwrap();
    // The timeout is for busy machines.
    drop(Locks::builder().nodes(fleet.urls()).node_timeout(Duration::from_secs(5)).init_blocking().unwrap());
    fleet
}

/// The binary on the nodes of a fleet. The nodes come by the environment, as those with a password should.
pub(crate) fn on(fleet: &RedisFleet, arguments: &[&str]) -> Command {
    let mut command = redlock(arguments);
    command.env("REDLOCK_NODES", fleet.urls().join(","));
    command
}

/// Fails if a text contains the password of a node.
#[track_caller]
pub(crate) fn assert_no_password(fleet: &RedisFleet, ran: &Finished) {
    for url in fleet.urls() {
        let password = url.split_once("locker:").unwrap().1.split_once('@').unwrap().0;
        assert!(!ran.stdout.contains(password) && !ran.stderr.contains(password), "{ran}");
    }
}

/// Waits for a condition, for a minute at most: the machine may be busy.
#[track_caller]
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "not within a minute: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}
