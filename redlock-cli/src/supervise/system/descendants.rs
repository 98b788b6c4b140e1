//! Finds all processes below this one, and signals them.
//!
//! A PID namespace or a cgroup would need privileges that users often lack.

use std::time::Duration;

use redlock::Instant;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process_group, wait};

use super::process::Process;
use crate::supervise::system;

/// The name of a child that no search has found.
const UNKNOWN_PROCESS: &str = "a process that /proc hides";
/// How long such a child is searched. It may be about to die of a signal to its group.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The processes that a signal was sent to, and the names of those that may not be signalled.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) signalled: Vec<Process>,
    pub(crate) refused: Vec<String>,
}

/// The message for processes that have refused SIGKILL.
pub(crate) fn cannot_kill(refused: &[String]) -> String {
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

/// The words that must follow the report of a kill. Empty unless orphans may have escaped it.
pub(crate) fn kill_caveat() -> &'static str {
    if system::adoption_error().is_none() {
        return "";
    }

    ", but processes that it has started may still run"
}

/// Collects every child that has ended. Returns whether a child is left.
pub(crate) fn reap(options: WaitOptions, mut on_change: impl FnMut(Pid, WaitStatus)) -> bool {
    system::forget_empty_groups();

    loop {
        match wait(WaitOptions::NOHANG | options) {
            Ok(Some((child, status))) => on_change(child, status),
            Err(Errno::INTR) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// The process below this one that has this id.
pub(crate) fn find(pid: Pid) -> Option<Process> {
    system::find_descendants().into_iter().find(|process| process.local_pid() == Some(pid))
}

/// Sends SIGKILL to every process below this one.
pub(crate) fn kill() -> Delivery {
    // The work must end now, however long the search takes. Parents must live until it has found
    // their children.
    system::signal_tracked_groups(Signal::STOP);

    let mut delivery = Delivery::default();
    for process in system::find_descendants() {
        match process.send(Signal::KILL) {
            Ok(()) => {
                // The workers of a hidden process would otherwise run until it has freed its
                // memory.
                if process.is_hidden
                    && let Some(group) = process.local_pid()
                {
                    let _ = kill_process_group(group, Signal::KILL);
                }
                delivery.signalled.push(process);
            }
            // The process has ended.
            Err(Errno::SRCH) => {}
            Err(_) => delivery.refused.push(process.to_string()),
        }
    }

    system::signal_tracked_groups(Signal::KILL);
    delivery
}

/// Kills the processes below this one, in repeated attempts.
#[derive(Debug, Default)]
pub(crate) struct Killer {
    /// The time since which every attempt has missed a remaining child.
    missed_since: Option<Instant>,
}

impl Killer {
    /// Makes one attempt. A child that cannot be found counts as one that refuses the signal.
    pub(crate) fn kill_all(&mut self) -> Delivery {
        let mut delivery = kill();

        let has_found_none = delivery.signalled.is_empty() && delivery.refused.is_empty();
        let has_missed_child = has_found_none && system::may_have_hidden_child();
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

/// Kills and collects every process below this one. Returns those that may not be killed. The
/// command's process group may have workers that `/proc` hides.
pub(crate) fn kill_orphans(group: Option<Pid>) -> Vec<String> {
    let mut killer = Killer::default();
    loop {
        if let Some(group) = group
            && system::adopts_orphans()
        {
            system::signal_group(group, Signal::KILL);
        }
        let delivery = killer.kill_all();

        match wait(WaitOptions::NOHANG) {
            Err(Errno::CHILD) if !system::has_orphans() => return Vec::new(),
            Ok(None) | Err(Errno::CHILD) if !delivery.refused.is_empty() => return delivery.refused,
            // The killed processes have yet to disappear.
            Ok(None) | Err(Errno::CHILD) => std::thread::sleep(Duration::from_millis(5)),
            Ok(Some(_)) | Err(_) => {}
        }
    }
}

/// Whether this process descends from another one.
pub(crate) fn is_ancestor(pid: u32) -> bool {
    let Some(own) = Process::own() else { return false };
    let all = Process::all();

    let mut ancestors = own.ancestors(&all).filter_map(Process::local_pid);
    ancestors.any(|ancestor| u32::try_from(ancestor.as_raw_pid()) == Ok(pid))
}

/// Whether no shell could continue this process's group after a stop.
pub(crate) fn is_orphaned_group() -> bool {
    Process::own().is_some_and(|own| is_in_orphaned_group(&own))
}

/// The same for the group of any process.
pub(crate) fn is_in_orphaned_group(process: &Process) -> bool {
    let all = Process::all();

    let mut members = all.iter().filter(|other| other.group == process.group && !other.is_zombie);
    !members.any(|member| has_parent_with_job_control(member, &all))
}

/// A shell with job control is in the session of its child, but in another group.
fn has_parent_with_job_control(process: &Process, all: &[Process]) -> bool {
    let Some(parent) = process.parent_in(all) else { return false };
    if parent.group == process.group || parent.session != process.session {
        return false;
    }

    // So is the keeper of `elect --foreground`. Unlike a shell, it was started from that group.
    parent.parent_in(all).is_none_or(|front| front.group != process.group)
}
