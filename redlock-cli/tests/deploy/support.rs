//! Common fixtures: files of the repository, commands and their results, and the service `reports`.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{env, fmt, fs, thread};

use rustix::process::{Pid, Signal, kill_process};

pub(crate) const REDLOCK: &str = env!("CARGO_BIN_EXE_redlock");
/// The line that `reports.c` prints when it starts, up to its token.
pub(crate) const WORKS: &str = "works with token ";
/// A wait that a busy machine keeps. It is shorter than a quarantine and the TTL of the shipped files.
pub(crate) const PATIENCE: &str = "20s";

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(crate) fn deploy(file: &str) -> PathBuf {
    root().join("examples/deploy").join(file)
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The relative paths of all files below a folder.
pub(crate) fn files_in(folder: &Path) -> BTreeSet<String> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            files.extend(files_in(&entry.path()).into_iter().map(|file| format!("{name}/{file}")));
        } else {
            files.insert(name);
        }
    }
    files
}

/// The indented lines of a file's comments.
pub(crate) fn instructions(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.strip_prefix("#   ")).collect()
}

pub(crate) fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Parses `20s` or `20`.
pub(crate) fn seconds(text: &str) -> Duration {
    Duration::from_secs(text.trim_end_matches('s').parse().unwrap())
}

/// The value of `--stop-timeout` in a command line.
pub(crate) fn stop_timeout(words: &[String]) -> Duration {
    seconds(&words[words.iter().position(|word| word == "--stop-timeout").unwrap() + 1])
}

#[track_caller]
pub(crate) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        thread::sleep(Duration::from_millis(100));
    }
}

/// A program without input, and without the user's configuration of redlock.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("REDLOCK_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// A shell that stops at the first error, and finds `redlock` and the programs in `folder`.
pub(crate) fn shell(script: &str, folder: &Path) -> Command {
    let bin = Path::new(REDLOCK).parent().unwrap();
    let path = format!("{}:{}:{}", folder.display(), bin.display(), env::var("PATH").unwrap());
    let mut shell = command("sh");
    shell.args(["-ec", script]).env("PATH", path).current_dir(folder);
    shell
}

/// Compiles the service into a folder.
pub(crate) fn compile_service(folder: &Path) -> PathBuf {
    let (source, program) = (root().join("redlock-cli/tests/deploy/reports.c"), folder.join("reports"));
    finish(command("cc").arg(source).arg("-o").arg(&program)).exits(0);
    program
}

/// The fencing tokens with which the service has started.
pub(crate) fn tokens(log: &str) -> Vec<u64> {
    log.lines().filter_map(|line| line.strip_prefix(WORKS)).map(|token| token.parse().unwrap()).collect()
}

/// A command that has ended.
pub(crate) struct Finished {
    command: String,
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

pub(crate) fn finish(command: &mut Command) -> Finished {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into());
    Finished { command: format!("{command:?}"), code: output.status.code(), stdout, stderr }
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\ncode {:?}\nstdout: {}\nstderr: {}", self.command, self.code, self.stdout, self.stderr)
    }
}

impl Finished {
    #[track_caller]
    pub(crate) fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self}");
        self
    }

    /// Fails unless stdout or stderr contains the text.
    #[track_caller]
    pub(crate) fn prints(self, text: &str) -> Self {
        assert!(self.stdout.contains(text) || self.stderr.contains(text), "{text:?} is missing: {self}");
        self
    }
}

/// A process that writes to a log, and is killed when it is dropped.
pub(crate) struct Running {
    child: Child,
    log: tempfile::NamedTempFile,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let log = tempfile::NamedTempFile::new().unwrap();
        let output = || log.as_file().try_clone().unwrap();
        Self { child: command.stdout(output()).stderr(output()).spawn().unwrap(), log }
    }

    pub(crate) fn log(&self) -> String {
        read(self.log.path())
    }

    #[track_caller]
    pub(crate) fn wait_for(&mut self, text: &str) {
        eventually(text, || self.child.try_wait().unwrap().is_some() || self.log().contains(text));
        assert!(self.log().contains(text), "{text:?} is missing: {}", self.log());
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    #[track_caller]
    pub(crate) fn wait(&mut self) -> ExitStatus {
        eventually("the process ends", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
