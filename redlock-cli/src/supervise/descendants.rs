//! Finds all processes below this one, and signals them. Only Linux shows them.
//!
//! Orphans among them become our children (see [`super`]), so no process drops out of the tree. It is empty exactly when we have no
//! child.
//!
//! A PID namespace or a cgroup would need privileges that users often lack.

use rustix::process::{Pid, Signal};

use super::process::Process;

/// The processes that a signal was sent to, and those that may not be signalled. Each is named by program and process id.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) signalled: Vec<String>,
    pub(super) refused: Vec<String>,
}

/// The message for processes that have refused SIGKILL.
pub(super) fn cannot_kill(refused: &[String]) -> String {
    format!(
        "cannot kill a process of another user, which keeps running without the lock: {}. Let that user take \
         the lock: `sudo redlock run NAME COMMAND` instead of `redlock run NAME sudo COMMAND`",
        refused.join(", ")
    )
}

/// The running processes below this one. A parent comes before its children.
pub(super) fn all() -> Vec<Process> {
    let mut found = Process::own().map(|own| below(own.pid, &Process::all())).unwrap_or_default();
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
            Ok(()) => delivery.signalled.push(process.to_string()),
            // The process has ended.
            Err(_) => {}
        }
    }
    delivery
}

/// Whether this process descends from another one.
pub(crate) fn is_ancestor(pid: u32) -> bool {
    let (Some(own), all) = (Process::own(), Process::all()) else { return false };
    let parent = |child: &Process| all.iter().find(|process| process.pid == child.parent);
    // `/proc` changes while it is read, so the parents may form a circle.
    std::iter::successors(parent(&own), |child| parent(child))
        .take(all.len())
        .filter_map(Process::local_pid)
        .any(|ancestor| u32::try_from(ancestor.as_raw_pid()) == Ok(pid))
}

/// Whether no shell could continue this process's group after a stop. A shell with job control is in the same session, but in another
/// group.
pub(super) fn is_orphaned_group() -> bool {
    let (Some(own), all) = (Process::own(), Process::all()) else { return false };
    !all.iter().filter(|process| process.group == own.group && !process.is_zombie).any(|member| {
        let parent = all.iter().find(|process| process.pid == member.parent);
        parent.is_some_and(|parent| parent.group != own.group && parent.session == member.session)
    })
}

fn below(root: i32, all: &[Process]) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        for child in all.iter().filter(|process| process.parent == parent && process.pid != root) {
            // `/proc` changes while it is read, so this may be no tree.
            if !found.iter().any(|seen| seen.pid == child.pid) {
                found.push(child.clone());
                parents.push(child.pid);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_below_is_found_and_nothing_else() {
        let process = |pid, parent| Process { pid, parent, ..Process::default() };
        let all = [process(5, 4), process(2, 1), process(3, 2), process(4, 3), process(6, 1), process(7, 7)];
        let mut found: Vec<_> = below(2, &all).iter().map(|process| process.pid).collect();
        found.sort_unstable();
        assert_eq!(found, [3, 4, 5]);
        assert!(below(9, &all).is_empty());
    }
}
