//! Processes that still run, and signals to them.

use std::fs;

#[cfg(linux_side)]
use redlock_testkit::child::state;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Process, Sandbox, eventually, holding};

/// A `redlock run` that has the lock `a` until its stdin is closed.
pub(crate) fn hold(sandbox: &Sandbox) -> Process {
    holding(sandbox.run(&[]))
}

pub(crate) fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// Whether a process runs. A zombie does not.
pub(crate) fn is_alive(pid: i32) -> bool {
    !matches!(state(pid), None | Some('Z' | 'X'))
}

pub(crate) fn is_suspended(pid: i32) -> bool {
    state(pid) == Some('T')
}

/// The output of ps(1), for systems without `/proc`.
#[cfg(not(linux_side))]
fn ps(arguments: &[&str]) -> String {
    crate::support::finish(std::process::Command::new("ps").args(arguments)).stdout
}

#[cfg(not(linux_side))]
fn state(pid: i32) -> Option<char> {
    ps(&["-o", "stat=", "-p", &pid.to_string()]).trim().chars().next()
}

#[cfg(not(linux_side))]
pub(crate) fn children(pid: i32) -> Vec<i32> {
    let list = ps(&["-A", "-o", "pid=", "-o", "ppid="]);
    let ids: Vec<i32> = list.split_whitespace().map(|id| id.parse().unwrap()).collect();
    let mut children: Vec<i32> = ids.chunks(2).filter(|pair| pair[1] == pid).map(|pair| pair[0]).collect();

    // The oldest comes first, also if the ids have wrapped around.
    children.sort_by_key(|&child| (child < pid, child));
    children
}

#[cfg(linux_side)]
pub(crate) fn children(pid: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists: Vec<String> =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    lists.join(" ").split_whitespace().map(|child| child.parse().unwrap()).collect()
}

/// The process that holds the lock for this front. On a terminal, the front has another child
/// before it.
#[track_caller]
pub(crate) fn keeper(front: i32) -> i32 {
    *children(front).last().unwrap()
}

#[track_caller]
pub(crate) fn until_gone(pids: &[i32]) {
    eventually("the processes have ended", || !pids.iter().copied().any(is_alive));
}
