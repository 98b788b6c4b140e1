//! Finds the command's processes by their process groups, because orphans go to init.
//!
//! The command's group is tracked from its start. A group that one of its processes leads, as under
//! timeout(1), is tracked once a search has seen it. A daemon that has lost its parent before any
//! search cannot be found.
//!
//! The id of a group is not used again while the group has a member. An empty group is forgotten
//! within a second.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redlock::Instant;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process_group, test_kill_process_group};

use super::ps;
use crate::supervise::system::process::{Process, below};
use crate::supervise::system::tty::own_group;

/// How long a wait for the end of processes relies on the last search. Each search starts a
/// program.
const MAX_AGE: Duration = Duration::from_millis(50);

/// This state belongs to the whole process, as its children do.
static TRACKED: Mutex<Tracked> = Mutex::new(Tracked { groups: Vec::new(), last_search: None });

struct Tracked {
    groups: Vec<Pid>,
    last_search: Option<(Instant, Vec<Process>)>,
}

fn tracked() -> MutexGuard<'static, Tracked> {
    TRACKED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts the members of this group as descendants, instead of those of any earlier group.
pub(crate) fn track_group(group: Option<Pid>) {
    *tracked() = Tracked { groups: Vec::from_iter(group), last_search: None };
}

/// Forgets the empty groups, before unrelated processes can reuse their ids. Call it at least once
/// a second.
pub(crate) fn forget_empty_groups() {
    tracked().groups.retain(|&group| test_kill_process_group(group) != Err(Errno::SRCH));
}

pub(super) fn groups() -> Vec<Pid> {
    forget_empty_groups();
    tracked().groups.clone()
}

/// Signals a group, unless its id may have been reused by an unrelated process.
pub(crate) fn signal_group(group: Pid, signal: Signal) {
    if groups().contains(&group) {
        let _ = kill_process_group(group, signal);
    }
}

/// Signals all tracked groups, except that of this process.
pub(crate) fn signal_tracked_groups(signal: Signal) {
    for group in groups() {
        if Some(group) != own_group() {
            let _ = kill_process_group(group, signal);
        }
    }
}

/// Whether a process of the command runs, although this process has no child.
pub(crate) fn has_orphans() -> bool {
    if groups().is_empty() {
        return false;
    }

    // A list is no snapshot. It misses a new process whose parent exits meanwhile, so an empty one
    // is confirmed.
    if !recent_descendants().is_empty() || !find_descendants().is_empty() {
        return true;
    }

    // Only zombies are left, which init may collect late. The signal makes that certain.
    signal_tracked_groups(Signal::KILL);
    false
}

/// As [`find_descendants`], but up to [`MAX_AGE`] old.
pub(super) fn recent_descendants() -> Vec<Process> {
    let last_search = tracked().last_search.clone();
    match last_search {
        Some((at, found)) if Instant::now().saturating_since(at) < MAX_AGE => found,
        _ => find_descendants(),
    }
}

/// The running processes below this one and in the tracked groups, parents first.
pub(crate) fn find_descendants() -> Vec<Process> {
    let found = match ps::list() {
        Some(all) => search(&all),
        None => groups().into_iter().map(whole_group).collect(),
    };

    tracked().last_search = Some((Instant::now(), found.clone()));
    found
}

/// Selects the descendants, and tracks the groups that they lead.
fn search(all: &[Process]) -> Vec<Process> {
    let own = getpid().as_raw_pid();
    let mut groups = groups();
    let is_ours = |process: &Process| {
        process.parent == own || groups.iter().any(|group| group.as_raw_pid() == process.group)
    };

    let mut found = Vec::new();
    for process in all {
        let is_root = is_ours(process) && !process.ancestors(all).any(is_ours);
        if is_root {
            found.push(process.clone());
            found.extend(below(process.pid, all, |_| Vec::new()));
        }
    }
    found.retain(|process| !process.is_zombie && process.pid != own);

    // A group that a descendant has only joined may contain unrelated processes.
    let leaders = found.iter().filter(|process| process.pid == process.group);
    for group in leaders.filter_map(Process::local_pid) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }

    tracked().groups = groups;
    found
}

/// Stands for all members of a group that cannot be listed.
fn whole_group(group: Pid) -> Process {
    let id = group.as_raw_pid();
    Process { group: id, program: "a process group".to_owned(), ..Process::hidden(0, id) }
}
