//! Runs a copy of the program in a container. The engine is its parent, so faults go through the
//! `docker` command.

mod arguments;

pub(crate) use arguments::DockerRun;

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::Pid;

/// The time between two searches for the processes of a container. A shorter life goes unobserved.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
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

    /// Returns a cell that gets the parent of its processes once it runs. Dropping the cell ends
    /// the search.
    pub(super) fn search_parent(&self) -> io::Result<Arc<OnceLock<Pid>>> {
        let parent = Arc::new(OnceLock::new());
        let container = self.clone();
        let cell = Arc::downgrade(&parent);

        thread::Builder::new().name("container".to_owned()).spawn(move || {
            loop {
                thread::sleep(SEARCH_INTERVAL);
                let Some(cell) = cell.upgrade() else { return };
                if let Some(pid) = container.parent() {
                    cell.get_or_init(|| pid);
                    return;
                }
            }
        })?;

        Ok(parent)
    }

    /// The process of the engine that supervises this container alone.
    fn parent(&self) -> Option<Pid> {
        let first = self.run(&["container", "inspect", "--format", "{{.State.Pid}}"]).ok()?;
        let status = fs::read_to_string(format!("/proc/{}/status", first.trim())).ok()?;
        Pid::from_raw(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?)
    }

    /// Freezes all of its processes. Fails unless it is running.
    pub(super) fn pause(&mut self) -> io::Result<()> {
        self.set_paused(true, "pause")
    }

    pub(super) fn resume(&mut self) -> io::Result<()> {
        self.set_paused(false, "unpause")
    }

    pub(super) fn terminate(&self) -> io::Result<()> {
        self.run(&["kill", "--signal", "TERM"]).map(drop)
    }

    /// Sends SIGKILL, also to a paused container, and removes it with its anonymous volumes.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.run(&["rm", "--force", "--volumes"]).map(drop)
    }

    /// The engine refuses to pause or to resume a container twice.
    fn set_paused(&mut self, is_paused: bool, subcommand: &str) -> io::Result<()> {
        if self.is_paused != is_paused {
            self.run(&[subcommand])?;
            self.is_paused = is_paused;
        }
        Ok(())
    }

    /// Runs a subcommand of `docker` for this container, and returns its output.
    fn run(&self, arguments: &[&str]) -> io::Result<String> {
        let (program, options) = self.docker.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = Command::new(program);
        // Ctrl-C on the terminal is for the tool alone.
        command.args(options).args(arguments).arg(&self.name).stdin(Stdio::null()).process_group(0);

        let output = command.output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        let message = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!("`docker {}` failed: {}", arguments.join(" "), message.trim())))
    }
}
