//! Runs a copy of the program in a container. The engine is its parent, so faults go through the `docker` command.

mod arguments;

pub(crate) use arguments::DockerRun;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

pub(super) struct Container {
    /// The `docker` command with its global options.
    docker: Vec<OsString>,
    name: String,
    is_paused: bool,
}

impl Container {
    pub(super) fn new(run: &DockerRun, name: String) -> Self {
        Self { docker: run.docker().to_vec(), name, is_paused: false }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Freezes all of its processes. Fails unless it is running.
    pub(super) fn pause(&mut self) -> io::Result<()> {
        self.set_paused(true, "pause")
    }

    pub(super) fn resume(&mut self) -> io::Result<()> {
        self.set_paused(false, "unpause")
    }

    pub(super) fn terminate(&self) -> io::Result<()> {
        self.run(&["kill", "--signal", "TERM"])
    }

    /// Sends SIGKILL, also to a paused container, and removes it with its anonymous volumes.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.run(&["rm", "--force", "--volumes"])
    }

    /// The engine refuses to pause or to resume a container twice.
    fn set_paused(&mut self, is_paused: bool, subcommand: &str) -> io::Result<()> {
        if self.is_paused != is_paused {
            self.run(&[subcommand])?;
            self.is_paused = is_paused;
        }
        Ok(())
    }

    fn run(&self, arguments: &[&str]) -> io::Result<()> {
        let (program, options) = self.docker.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = Command::new(program);
        // Ctrl-C on the terminal is for the tool alone.
        command.args(options).args(arguments).arg(&self.name).stdin(Stdio::null()).process_group(0);
        let output = command.output()?;
        if output.status.success() {
            return Ok(());
        }
        let message = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!("`docker {}` failed: {}", arguments.join(" "), message.trim())))
    }
}
