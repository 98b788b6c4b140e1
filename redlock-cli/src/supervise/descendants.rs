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
    let mut found =
        Process::own().map(|own| below(own.pid, &Process::all(), process::children)).unwrap_or_default();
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
            Err(rustix::io::Errno::PERM) => delivery.refused.push(process.to_string()),
            Ok(()) => {
                delivery.signalled.push(process.clone());
                // The workers of a hidden process would otherwise run until it has freed its memory.
                if process.is_hidden
                    && signal == Signal::KILL
                    && let Some(group) = process.local_pid()
                {
                    let _ = kill_process_group(group, signal);
                }
            }
            // The process has ended.
            Err(_) => {}
        }
    }
    delivery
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
        let is_blind = delivery.signalled.is_empty() && delivery.refused.is_empty() && has_child(WaitId::All);
        let now = Instant::now();
        self.missed_since = is_blind.then(|| self.missed_since.unwrap_or(now));
        if self.missed_since.is_some_and(|since| now.saturating_since(since) >= SEARCH_TIME) {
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
    let (Some(own), all) = (Process::own(), Process::all()) else { return false };
    own.ancestors(&all)
        .filter_map(Process::local_pid)
        .any(|ancestor| u32::try_from(ancestor.as_raw_pid()) == Ok(pid))
}

/// Whether no shell could continue this process's group after a stop. A shell with job control is in the same session, but in another
/// group.
pub(super) fn is_orphaned_group() -> bool {
    let (Some(own), all) = (Process::own(), Process::all()) else { return false };
    !all.iter().filter(|process| process.group == own.group && !process.is_zombie).any(|member| {
        let parent = member.parent_in(&all);
        parent.is_some_and(|parent| parent.group != own.group && parent.session == member.session)
    })
}

fn below(root: i32, all: &[Process], children: fn(i32) -> Vec<i32>) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        let visible = all.iter().filter(|process| process.parent == parent).cloned();
        let unseen = children(parent).into_iter().filter(|&pid| all.iter().all(|process| process.pid != pid));
        for child in visible.chain(unseen.map(|pid| Process::child(parent, pid))) {
            // `/proc` changes while it is read, so this may be no tree.
            if child.pid != root && !found.iter().any(|seen| seen.pid == child.pid) {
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
