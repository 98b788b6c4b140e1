//! Signals all descendants of a process, whatever their process group or session. The root is left
//! out.
//!
//! A process can exit at any time, so a signal that cannot be delivered is no error.

use std::time::{Duration, Instant};
use std::{fs, io, thread};

use rustix::process::{Pid, Signal, getpid, kill_process};

/// A process in an uninterruptible system call stops later than this.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn check_support() -> io::Result<()> {
    let path = format!("/proc/{0}/task/{0}/children", getpid().as_raw_nonzero());
    fs::read(&path).map(drop).map_err(|error| {
        io::Error::other(format!("running a program needs Linux with /proc: cannot read {path}: {error}"))
    })
}

/// Stops parents before their children. So no process forks unnoticed, and none sees its child
/// stop.
pub(super) fn pause(root: Pid) {
    let mut stopped = Vec::new();
    loop {
        // A process that exits meanwhile passes its children to an ancestor, so each pass starts at
        // the root.
        let known = stopped.iter().copied().chain([root]);
        let new: Vec<_> = known.flat_map(children).filter(|pid| !stopped.contains(pid)).collect();
        let signalled: Vec<_> =
            new.into_iter().filter(|&pid| kill_process(pid, Signal::STOP).is_ok()).collect();
        if signalled.is_empty() {
            return;
        }

        let started = Instant::now();
        while signalled.iter().any(|&pid| is_running(pid)) && started.elapsed() < STOP_TIMEOUT {
            thread::sleep(Duration::from_micros(200));
        }
        stopped.extend(signalled);
    }
}

/// Kills like a power loss: no process gets the time to react to the death of another.
pub(super) fn kill(root: Pid) {
    pause(root);
    signal(root, Signal::KILL);
}

/// Signals children before their parents.
pub(super) fn signal(root: Pid, signal: Signal) {
    for pid in descendants(root).into_iter().rev() {
        let _ = kill_process(pid, signal);
    }
}

/// Lists parents before their children.
pub(super) fn descendants(root: Pid) -> Vec<Pid> {
    let mut all = children(root);
    let mut next = 0;
    while let Some(&pid) = all.get(next) {
        all.extend(children(pid));
        next += 1;
    }
    all
}

/// The oldest child of the root. That is the command itself, or the daemon that it has left behind.
pub(super) fn main_process(root: Pid) -> Option<Pid> {
    children(root).first().copied()
}

fn children(pid: Pid) -> Vec<Pid> {
    let lists: String = thread_files(pid, "children").collect();
    lists.split_ascii_whitespace().filter_map(|word| Pid::from_raw(word.parse().ok()?)).collect()
}

fn is_running(pid: Pid) -> bool {
    // The state follows the name, which is in parentheses.
    thread_files(pid, "stat")
        .any(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['R', 'S', 'D'])))
}

fn thread_files(pid: Pid, name: &str) -> impl Iterator<Item = String> {
    let threads =
        fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).into_iter().flatten().flatten();
    threads.filter_map(move |thread| fs::read_to_string(thread.path().join(name)).ok())
}
