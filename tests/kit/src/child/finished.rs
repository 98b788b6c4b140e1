//! The result of a command, and assertions on it.

use std::borrow::BorrowMut;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;
use std::{fmt, fs, mem, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{EXIT_TIMEOUT, signals};

/// A command that has exited.
#[derive(Debug)]
pub struct Finished {
    pub(super) command: String,
    /// `None` if a signal has killed it.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

/// Runs a command to its end, within [`EXIT_TIMEOUT`]. Captures the streams that it has not
/// redirected.
#[track_caller]
pub fn finish(command: impl BorrowMut<Command>) -> Finished {
    finish_within(EXIT_TIMEOUT, command)
}

/// As [`finish`]. After the limit, the command is killed and the test fails.
#[track_caller]
pub fn finish_within(limit: Duration, mut command: impl BorrowMut<Command>) -> Finished {
    signals::reset_for_children();
    let command = command.borrow_mut();
    let text = format!("{command:?}");
    // Only `output` knows which streams are redirected. It has no timeout and hides the pid, so it
    // gets its own thread.
    let mut lent = mem::replace(command, Command::new(""));
    let ((send_task, task), (send_result, result)) = (mpsc::channel(), mpsc::channel());
    thread::spawn(move || {
        let _ = send_task.send(fs::canonicalize("/proc/thread-self"));
        let _ = send_result.send((lent.output(), lent));
    });
    let Ok((output, lent)) = result.recv_timeout(limit) else {
        if let Ok(Ok(task)) = task.recv() {
            kill_children(&task);
        }
        // Another process may keep the pipes open.
        let output = result.recv_timeout(Duration::from_secs(1)).ok().and_then(|(output, _)| output.ok());
        panic!("{text} has not finished within {limit:?}: {output:?}");
    };
    *command = lent;
    let output = output.unwrap_or_else(|error| panic!("{text}: {error}"));
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into());
    Finished { command: text, code: output.status.code(), stdout, stderr }
}

/// Kills the processes that a thread has started. `task` is its directory in proc(5).
fn kill_children(task: &Path) {
    let children = fs::read_to_string(task.join("children")).unwrap_or_default();
    for child in children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
        // The process may have exited already.
        let _ = kill_process(child, Signal::KILL);
    }
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\ncode {:?}\nstdout: {}\nstderr: {}", self.command, self.code, self.stdout, self.stderr)
    }
}

impl Finished {
    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self}");
        self
    }

    /// Fails unless stdout contains this.
    #[track_caller]
    pub fn prints(self, text: &str) -> Self {
        assert!(self.stdout.contains(text), "{text:?} is missing: {self}");
        self
    }

    /// Fails unless stderr contains this.
    #[track_caller]
    pub fn reports(self, text: &str) -> Self {
        assert!(self.stderr.contains(text), "{text:?} is missing: {self}");
        self
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self}"))
    }
}
