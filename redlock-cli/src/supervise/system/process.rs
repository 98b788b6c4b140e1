//! A process, as far as the system shows it. [`system`](super) has the methods that read or signal
//! it.

use std::fmt;

use rustix::process::{Pid, Signal};

use super::signals::SignalSet;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) program: String,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    pub(crate) session: i32,
    /// Whether all its threads have ended.
    pub(crate) is_zombie: bool,
    /// Whether it is suspended, or its state is unknown.
    pub(crate) may_be_stopped: bool,
    /// Whether it runs, or waits for a processor or a disk.
    pub(crate) is_busy: bool,
    /// Whether only its id and its parent are known.
    pub(crate) is_hidden: bool,
    /// Tells two processes with the same id apart.
    pub(crate) start_time: u64,
    pub(crate) ignored: SignalSet,
    /// The signals for which it has a handler.
    pub(crate) caught: SignalSet,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (pid {})", self.program, self.pid)
    }
}

impl Process {
    /// A process that the system does not show. It counts as a service that handles every signal.
    pub(crate) fn hidden(parent: i32, pid: i32) -> Self {
        Self {
            pid,
            parent,
            program: "a hidden process".to_owned(),
            may_be_stopped: true,
            is_hidden: true,
            caught: SignalSet::from_mask(!0),
            ..Self::default()
        }
    }

    /// The signals that count as caught where the system shows no handlers.
    pub(crate) fn assumed_handlers() -> SignalSet {
        // Each process may be the service. A wrapper dies of the signal, and the search then goes
        // on below it.
        SignalSet::default().with(Signal::TERM)
    }

    /// Whether both are the same process, seen at any two times.
    pub(crate) fn is(&self, other: &Self) -> bool {
        if self.pid != other.pid {
            return false;
        }

        // An id can be used again. The start time would show that, but is unknown for a hidden
        // process.
        self.start_time == other.start_time || self.is_hidden || other.is_hidden
    }

    pub(crate) fn is_shell(&self) -> bool {
        const SHELLS: [&str; 8] = ["sh", "dash", "bash", "ash", "busybox", "ksh", "mksh", "zsh"];
        SHELLS.contains(&self.executable_name().as_str())
    }

    pub(crate) fn writes_to(&self, pipe: (u64, u64)) -> bool {
        self.output_pipes().contains(&pipe)
    }

    pub(crate) fn is_younger_than(&self, other: &Self) -> bool {
        // The start time counts only clock ticks.
        (self.start_time, self.pid) > (other.start_time, other.pid)
    }

    pub(crate) fn parent_in<'a>(&self, all: &'a [Self]) -> Option<&'a Self> {
        all.iter().find(|process| process.pid == self.parent)
    }

    /// Its parent, the parent of that, and so on.
    pub(crate) fn ancestors<'a>(&self, all: &'a [Self]) -> impl Iterator<Item = &'a Self> {
        // The list changes while it is read, so the parents may form a circle.
        std::iter::successors(self.parent_in(all), |child| child.parent_in(all)).take(all.len())
    }

    /// Whether it is in this process group, whose id is that of system calls.
    pub(crate) fn is_in(&self, group: Pid) -> bool {
        self.local_pid().and_then(group_of) == Some(group)
    }
}

/// The group of a process. `None` also if it lies outside of the PID namespace, where rustix would
/// return an invalid id.
pub(crate) fn group_of(pid: Pid) -> Option<Pid> {
    let group = nix::unistd::getpgid(Some(nix::unistd::Pid::from_raw(pid.as_raw_pid()))).ok()?;
    Pid::from_raw(group.as_raw())
}

/// The descendants of `root`, parents first. `unlisted` adds the children that are missing from
/// `all`.
pub(crate) fn below(root: i32, all: &[Process], unlisted: impl Fn(i32) -> Vec<Process>) -> Vec<Process> {
    let mut found: Vec<Process> = Vec::new();
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        let listed = all.iter().filter(|process| process.parent == parent).cloned();
        for child in listed.chain(unlisted(parent)) {
            // The list changes while it is read, so this may be no tree.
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
