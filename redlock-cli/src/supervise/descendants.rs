//! Finds all processes below this one, and signals them. Only Linux shows them.
//!
//! Orphans among them become our children (see [`super`]), so no process drops out of the tree. It is empty exactly when we have no
//! child. Only `wait` decides that, because `/proc` may hide processes. A hidden child of a hidden process is found once its
//! parent has died.
//!
//! A PID namespace or a cgroup would need privileges that users often lack.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

use super::process::{self, Process};

/// The name of a child that no search has found.
const UNKNOWN_PROCESS: &str = "a process that /proc hides";
/// How long such a child is searched. It may be about to die of a signal to its group.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The processes that a signal was sent to, and the names of those that may not be signalled.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) signalled: Vec<Process>,
    pub(super) refused: Vec<String>,
}

/// The message for processes that have refused SIGKILL.
pub(super) fn cannot_kill(refused: &[String]) -> String {
    if refused == [UNKNOWN_PROCESS] {
        return format!(
            "cannot kill {UNKNOWN_PROCESS}, which keeps running without the lock. Mount /proc without hidepid; \
             under systemd, remove ProtectProc"
        );
    }
    format!(
        "cannot kill a process of another user, which keeps running without the lock: {}. Let that user take \
         the lock: `sudo redlock run NAME COMMAND` instead of `redlock run NAME sudo COMMAND`",
        refused.join(", ")
    )
}

/// The running processes below this one. A parent comes before its children.
pub(super) fn all() -> Vec<Process> {
    let Some(own) = Process::own() else { return Vec::new() };

    let mut found = below(own.pid, &Process::all(), process::children);
    found.retain(|process| !process.is_zombie);
    found
}

/// The process below this one that has this id.
pub(super) fn find(pid: Pid) -> Option<Process> {
    all().into_iter().find(|process| process.local_pid() == Some(pid))
}

/// Sends a signal to every process below this one.
pub(super) fn signal_all(signal: Signal) -> Delivery {
    let mut delivery = Delivery::default();
    for process in all() {
        match process.send(signal) {
            Ok(()) => {
                // The workers of a hidden process would otherwise run until it has freed its memory.
                if process.is_hidden && signal == Signal::KILL {
                    kill_group_led_by(&process);
                }
                delivery.signalled.push(process);
            }
            Err(rustix::io::Errno::PERM) => delivery.refused.push(process.to_string()),
            // The process has ended.
            Err(_) => {}
        }
    }
    delivery
}

fn kill_group_led_by(leader: &Process) {
    if let Some(group) = leader.local_pid() {
        let _ = kill_process_group(group, Signal::KILL);
    }
}

/// Kills the processes below this one, in repeated attempts.
#[derive(Debug, Default)]
pub(super) struct Killer {
    /// The time since which every attempt has missed a remaining child.
    missed_since: Option<Instant>,
}

impl Killer {
    /// Makes one attempt. A child that cannot be found counts as one that refuses the signal.
    pub(super) fn kill_all(&mut self) -> Delivery {
        let mut delivery = signal_all(Signal::KILL);

        let has_found_none = delivery.signalled.is_empty() && delivery.refused.is_empty();
        let has_missed_child = has_found_none && has_child(WaitId::All);
        let now = Instant::now();
        if !has_missed_child {
            self.missed_since = None;
            return delivery;
        }

        let missed_since = *self.missed_since.get_or_insert(now);
        if now.saturating_since(missed_since) >= SEARCH_TIME {
            delivery.refused.push(UNKNOWN_PROCESS.to_owned());
        }
        delivery
    }
}

/// Signals a process group that has a child of this process. That child keeps the group's id from being used again.
pub(super) fn signal_group(group: Pid, signal: Signal) {
    if has_child(WaitId::Pgid(Some(group))) {
        let _ = kill_process_group(group, signal);
    }
}

/// Whether Linux knows such a child. Collects none.
fn has_child(id: WaitId<'_>) -> bool {
    cfg!(target_os = "linux")
        && waitid(id, WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT).is_ok()
}

/// Whether this process descends from another one.
pub(crate) fn is_ancestor(pid: u32) -> bool {
    let Some(own) = Process::own() else { return false };
    let all = Process::all();

    let mut ancestors = own.ancestors(&all).filter_map(Process::local_pid);
    ancestors.any(|ancestor| u32::try_from(ancestor.as_raw_pid()) == Ok(pid))
}

/// Whether no shell could continue this process's group after a stop.
pub(super) fn is_orphaned_group() -> bool {
    let Some(own) = Process::own() else { return false };
    let all = Process::all();

    let mut members = all.iter().filter(|process| process.group == own.group && !process.is_zombie);
    !members.any(|member| has_parent_with_job_control(member, &all))
}

/// A shell with job control is in the session of its child, but in another group.
fn has_parent_with_job_control(process: &Process, all: &[Process]) -> bool {
    let Some(parent) = process.parent_in(all) else { return false };
    parent.group != process.group && parent.session == process.session
}

/// The descendants of `root`, parents first. `children` adds those that are missing from `all`.
fn below(root: i32, all: &[Process], children: fn(i32) -> Vec<i32>) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        let listed = all.iter().filter(|process| process.parent == parent).cloned();
        let unlisted = children(parent)
            .into_iter()
            .filter(|&pid| all.iter().all(|process| process.pid != pid))
            .map(|pid| Process::child(parent, pid));

        for child in listed.chain(unlisted) {
            // `/proc` changes while it is read, so this may be no tree.
            let is_known = child.pid == root || found.iter().any(|seen| seen.pid == child.pid);
            if !is_known {
                parents.push(child.pid);
                found.push(child);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_descendants_are_found() {
        let process = |pid, parent| Process { pid, parent, ..Process::default() };
        let all = [process(5, 4), process(2, 1), process(3, 2), process(4, 3), process(6, 1), process(7, 7)];
        let mut found: Vec<_> = below(2, &all, |_| Vec::new()).iter().map(|process| process.pid).collect();
        found.sort_unstable();
        assert_eq!(found, [3, 4, 5]);
        assert!(below(9, &all, |_| Vec::new()).is_empty());
    }
}
