//! The other programs of the caller's pipeline, as the keeper sees them.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use rustix::process::Signal;
use rustix::termios::isatty;

use crate::supervise::system::process::Process;

/// The shells with job control that notice when another process continues their child. dash would
/// report the job as stopped.
const ATTENTIVE_SHELLS: [&str; 2] = ["bash", "zsh"];

/// Programs that read a pipe without using the terminal. Any other may be a pager.
const FILTERS: [&str; 20] = [
    "awk", "base64", "bzip2", "cat", "cut", "grep", "gzip", "head", "jq", "logger", "sed", "sort", "tail",
    "tee", "tr", "ts", "uniq", "wc", "xz", "zstd",
];

/// Whether other programs may need the terminal while the command runs.
///
/// A needless "yes" has a price: a few programs, such as openssl, fail in the background instead of
/// waiting for the terminal.
pub(crate) fn may_need_terminal() -> bool {
    // Our stdin is not the terminal, so an earlier program in the pipeline, or a calling script,
    // may be reading it.
    if !isatty(io::stdin()) {
        return true;
    }

    let is_piped = is_pipe(io::stdout()) || is_pipe(io::stderr());
    is_piped && !has_only_filters()
}

fn is_pipe(file: impl AsFd) -> bool {
    let Ok(status) = fstat(file) else { return false };
    matches!(FileType::from_raw_mode(status.st_mode), FileType::Fifo | FileType::Socket)
}

/// Whether the front's group is known to have only filters, beside the front and its callers.
fn has_only_filters() -> bool {
    let all = Process::all();
    let Some(keeper) = Process::own() else { return false };
    let Some(front) = keeper.parent_in(&all) else { return false };

    let mut callers = vec![front.pid];
    for caller in front.ancestors(&all) {
        // A busy shell may have yet to start the rest of the pipeline.
        if caller.is_busy {
            return false;
        }
        if caller.group != front.group {
            break;
        }
        callers.push(caller.pid);
    }

    // The first list may lack a process that a shell has started meanwhile. The front's child is
    // its witness.
    Process::all()
        .iter()
        .filter(|process| process.group == front.group && !process.is_zombie)
        .filter(|process| !callers.contains(&process.pid) && process.parent != front.pid)
        .all(is_filter)
}

/// Whether it is a known filter, and its stdin is a pipe.
fn is_filter(process: &Process) -> bool {
    FILTERS.contains(&process.program.as_str()) && process.pipe(0).is_some()
}

/// The processes of the front's group whose stdin is the stdout of this keeper.
pub(crate) fn readers(all: &[Process]) -> Vec<&Process> {
    let Some(keeper) = Process::own() else { return Vec::new() };
    let Some(front) = keeper.parent_in(all) else { return Vec::new() };
    let Some(output) = keeper.pipe(1) else { return Vec::new() };

    all.iter().filter(|process| process.group == front.group && process.pipe(0) == Some(output)).collect()
}

/// Readers that are paused until this value is dropped.
///
/// A pager uses the terminal as soon as it gets output. If the command still had the terminal after
/// a prompt, the kernel would suspend the caller's whole job. So readers that wait for output
/// anyway are paused, until the terminal has been returned.
pub(crate) struct Paused(Vec<Process>);

impl Paused {
    /// Pauses the readers that lose nothing by it. `None` if there is no such reader.
    pub(crate) fn new(all: &[Process]) -> Option<Self> {
        let mut paused = Vec::new();
        for reader in readers(all) {
            if can_pause_unnoticed(reader, all) && reader.send(Signal::STOP).is_ok() {
                paused.push(reader.clone());
            }
        }

        (!paused.is_empty()).then_some(Self(paused))
    }

    /// Whether output waits for them.
    pub(crate) fn have_input(&self) -> bool {
        ioctl_fionread(io::stdout()) != Ok(0)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        for reader in &self.0 {
            let _ = reader.send(Signal::CONT);
        }
    }
}

/// Whether the reader only waits for input, and its shell would not take a pause for the stop of
/// the job.
fn can_pause_unnoticed(reader: &Process, all: &[Process]) -> bool {
    let Some(parent) = reader.parent_in(all) else { return false };
    let has_job_control = parent.group != reader.group;
    if has_job_control && !ATTENTIVE_SHELLS.contains(&parent.program.as_str()) {
        return false;
    }

    reader.is_blocked_on_pipe()
}
