//! Child processes of tests and benchmarks: their input, output, signals and exit.
//!
//! Each child starts with default signal handling, and each wait has a limit.

mod capture;
mod finished;
mod programs;
mod signals;

use std::borrow::BorrowMut;
use std::io::{self, Write as _};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::time::Duration;
use std::{fs, thread};

use capture::Capture;
pub use finished::{Finished, finish, finish_within};
pub use programs::{path_with, redis_cli, with_redis_names};
use rustix::process::{Pid, Signal, kill_process};

use crate::support::{eventually, paced, poll};

/// The longest wait for an exit. It is below nextest's limit, so that the failure names the
/// command.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(270);

/// A running process. Dropping it kills it, and prints its output if the test has failed.
///
/// Threads read its pipes, so it never blocks on them. A wait for output fails after two minutes.
pub struct Process {
    command: String,
    child: Child,
    stdout: Capture,
    stderr: Capture,
}

impl Process {
    /// Starts a command with pipes for stdin, stdout and stderr.
    #[track_caller]
    pub fn start(mut command: impl BorrowMut<Command>) -> Self {
        Self::spawn(command.borrow_mut().stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))
    }

    /// As [`Process::start`]. On Linux, the server also ends with the calling thread, even if the
    /// test aborts.
    #[track_caller]
    pub fn start_server(mut command: Command) -> Self {
        #[cfg(target_os = "linux")]
        signals::kill_with_this_thread(&mut command);
        Self::start(&mut command)
    }

    /// Starts a command with the streams that it has, such as a terminal. Only pipes are captured.
    #[track_caller]
    pub fn spawn(mut command: impl BorrowMut<Command>) -> Self {
        Self::try_spawn(command.borrow_mut(), drop).unwrap()
    }

    /// As [`Process::spawn`]. A thread also passes each line of a piped stdout to the callback when
    /// it arrives.
    pub fn try_spawn(
        command: &mut Command,
        on_line: impl FnMut(String) + Send + 'static,
    ) -> io::Result<Self> {
        signals::reset_for_children();
        let mut child = command.spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot start {:?}: {error}", command.get_program()))
        })?;
        let stdout = Capture::start(child.stdout.take(), on_line);
        let stderr = Capture::start(child.stderr.take(), drop);
        Ok(Self { command: format!("{command:?}"), child, stdout, stderr })
    }

    pub fn pid(&self) -> i32 {
        Pid::from_child(&self.child).as_raw_pid()
    }

    /// The next line of stdout, or `None` at its end.
    pub fn try_line(&mut self) -> io::Result<Option<String>> {
        self.stdout.line()
    }

    /// The next line of stdout; empty at its end.
    #[track_caller]
    pub fn line(&mut self) -> String {
        self.try_line().unwrap().unwrap_or_default()
    }

    /// The next line of stdout, which must be a number.
    #[track_caller]
    pub fn number(&mut self) -> i32 {
        self.line().parse().expect("the line is a number")
    }

    /// Waits until stdout has contained a text. Consumes no line.
    #[track_caller]
    pub fn wait_for_stdout(&self, text: &str) {
        self.stdout.wait_for(text);
    }

    /// Waits until stderr has contained a text.
    #[track_caller]
    pub fn wait_for_stderr(&self, text: &str) {
        self.stderr.wait_for(text);
    }

    /// All lines of stdout so far.
    pub fn stdout(&self) -> String {
        self.stdout.text()
    }

    /// All lines of stderr so far.
    pub fn stderr(&self) -> String {
        self.stderr.text()
    }

    #[track_caller]
    pub fn stdin(&mut self) -> &mut ChildStdin {
        self.child.stdin.as_mut().expect("stdin is an open pipe")
    }

    /// Writes a line to stdin.
    #[track_caller]
    pub fn say(&mut self, line: &str) {
        self.stdin().write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    pub fn close_stdin(&mut self) {
        drop(self.child.stdin.take());
    }

    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends SIGKILL, and waits for the exit.
    pub fn kill(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits until every thread of the process sleeps.
    #[track_caller]
    pub fn wait_until_idle(&self) {
        eventually("every thread of the process sleeps", || {
            let mut threads = fs::read_dir(format!("/proc/{}/task", self.pid())).unwrap();
            threads.all(|thread| matches!(state(thread.unwrap().file_name().display()), None | Some('S')))
        });
    }

    /// Waits for the exit, at most for [`EXIT_TIMEOUT`]. Stdin stays open until then.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let _open = self.child.stdin.take();
        let status = poll(EXIT_TIMEOUT, paced(|| self.child.try_wait().unwrap()), Option::is_some);
        let Some(status) = status else { panic!("{} has not exited within {EXIT_TIMEOUT:?}", self.command) };
        status
    }

    /// Waits for the end of the output and for the exit. The result lacks the lines that were
    /// consumed.
    #[track_caller]
    pub fn finish(mut self) -> Finished {
        let (stdout, stderr) = (self.stdout.rest().unwrap(), self.stderr.rest().unwrap());
        Finished { command: self.command.clone(), code: self.wait().code(), stdout, stderr }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{}\nstdout: {}\nstderr: {}", self.command, self.stdout(), self.stderr());
        }
    }
}

/// The state of a process or thread in proc(5), such as `T` for a stopped one. `None` if it does
/// not exist.
pub fn state(id: impl std::fmt::Display) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    // The state follows the name, which is in parentheses.
    stat.rsplit(')').next()?.trim_start().chars().next()
}
