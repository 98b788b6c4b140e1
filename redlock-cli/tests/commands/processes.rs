//! Processes that still run, and signals to them.

use std::borrow::BorrowMut;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Finished, Sandbox, until};

/// A command that still runs. It is killed at the end of the test.
pub(crate) struct Running {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

pub(crate) fn start(mut command: impl BorrowMut<Command>) -> Running {
    let mut child = command.borrow_mut().stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let stdout = BufReader::new(child.stdout.take().unwrap());
    Running { child, stdout }
}

/// A `redlock run` that has the lock `a` until its stdin is closed.
pub(crate) fn hold(sandbox: &Sandbox) -> Running {
    let mut holder =
        start(sandbox.run(&["a", "sh", "-c", "echo held; read go; exit 0"]).stdin(Stdio::piped()));
    assert_eq!(holder.line(), "held");
    holder
}

impl Running {
    pub(crate) fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).unwrap()
    }

    /// The next line of stdout; empty at its end.
    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// The next line of stderr.
    pub(crate) fn error_line(&mut self) -> String {
        // A larger buffer would take the following lines with it.
        let mut stderr = BufReader::with_capacity(1, self.child.stderr.as_mut().unwrap());
        let mut line = String::new();
        stderr.read_line(&mut line).unwrap();
        line
    }

    /// The next line of stdout, which is a number.
    #[track_caller]
    pub(crate) fn number(&mut self) -> i32 {
        let line = self.line();
        line.parse().unwrap_or_else(|_| panic!("{line:?} is not a number"))
    }

    pub(crate) fn stdin(&mut self) -> &mut ChildStdin {
        self.child.stdin.as_mut().unwrap()
    }

    pub(crate) fn close_stdin(&mut self) {
        drop(self.child.stdin.take());
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send(self.pid(), signal);
    }

    /// Waits for the end of the command and returns the rest of its output.
    pub(crate) fn finish(mut self) -> Finished {
        let (mut stdout, mut stderr) = (String::new(), String::new());
        self.stdout.read_to_string(&mut stdout).unwrap();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        Finished { code: self.child.wait().unwrap().code(), stdout, stderr }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// The fields of `/proc/PID/stat` after the program's name: the state, the parent and more.
fn stat(pid: i32) -> Option<Vec<String>> {
    let line = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(line.rsplit_once(')')?.1.split_whitespace().map(str::to_owned).collect())
}

/// Whether a process runs. A zombie does not.
pub(crate) fn is_alive(pid: i32) -> bool {
    stat(pid).is_some_and(|fields| !["Z", "X"].contains(&&*fields[0]))
}

pub(crate) fn is_suspended(pid: i32) -> bool {
    stat(pid).is_some_and(|fields| fields[0] == "T")
}

pub(crate) fn children(pid: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists: Vec<String> =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.join(" ").split_whitespace().map(|child| child.parse().unwrap()).collect()
}

#[track_caller]
pub(crate) fn until_gone(pids: &[i32]) {
    until("the processes have ended", || !pids.iter().copied().any(is_alive));
}
