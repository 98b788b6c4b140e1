//! The portable side: only POSIX and ps(1). The Linux side documents the functions that have no
//! effect here.

mod groups;
mod ps;

use std::io;
use std::path::PathBuf;

use nix::unistd::{getpgrp, getpid, getppid};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::process::{Process, group_of};
pub(crate) use groups::{
    find_descendants, forget_empty_groups, has_orphans, signal_group, signal_tracked_groups, track_group,
};

pub(crate) fn own_executable() -> io::Result<PathBuf> {
    std::env::current_exe()
}

pub(crate) fn adopt_orphans() {}

pub(crate) fn adoption_error() -> Option<Errno> {
    None
}

pub(crate) fn reopen_null_input() {}

pub(crate) fn die_with_parent() -> io::Result<()> {
    Ok(())
}

pub(crate) fn check_die_with_parent() -> io::Result<()> {
    Ok(())
}

pub(crate) fn forbid_piped_core_dump() -> io::Result<()> {
    Ok(())
}

pub(crate) fn shows_handlers() -> bool {
    false
}

pub(crate) fn why_search_is_incomplete() -> Option<&'static str> {
    Some("only Linux can tell the command's orphans from the caller's processes")
}

pub(crate) fn may_have_hidden_child() -> bool {
    false
}

/// ps does not show why a process has ended. The listener kills the workers of a suspended front
/// instead.
pub(crate) fn was_killed(_pid: i32) -> bool {
    false
}

impl Process {
    pub(crate) fn own() -> Option<Self> {
        let pid = getpid().as_raw();
        Some(Self {
            pid,
            parent: getppid().as_raw(),
            group: getpgrp().as_raw(),
            session: ps::session_of(pid),
            ..Self::default()
        })
    }

    pub(crate) fn with_id(pid: i32) -> Option<Self> {
        Self::all().into_iter().find(|process| process.pid == pid)
    }

    pub(crate) fn all() -> Vec<Self> {
        ps::list().unwrap_or_default()
    }

    /// Whether this descendant still runs.
    pub(crate) fn is_alive(&self) -> bool {
        let recent = groups::recent_descendants();
        recent.iter().any(|process| process.is(self) || (process.is_hidden && process.group == self.group))
    }

    pub(crate) fn executable_name(&self) -> String {
        self.program.clone()
    }

    pub(crate) fn pipe(&self, _descriptor: i32) -> Option<(u64, u64)> {
        None
    }

    pub(crate) fn output_pipes(&self) -> Vec<(u64, u64)> {
        Vec::new()
    }

    pub(crate) fn has_null_input(&self) -> bool {
        false
    }

    pub(crate) fn is_blocked_on_pipe(&self) -> bool {
        false
    }

    pub(crate) fn local_pid(&self) -> Option<Pid> {
        Pid::from_raw(self.pid)
    }

    /// Signals this descendant. An unrelated process that has reused its id would be in another
    /// group.
    pub(crate) fn send(&self, signal: Signal) -> rustix::io::Result<()> {
        let pid = self.local_pid().ok_or(Errno::SRCH)?;
        let tracked = groups::groups();
        if self.is_hidden && tracked.contains(&pid) {
            return kill_process_group(pid, signal);
        }

        let group = group_of(pid).ok_or(Errno::SRCH)?;
        let has_stayed = group.as_raw_pid() == self.group;

        // An unrelated process could lead a new group with the old id, but that group would not be
        // tracked.
        if tracked.contains(&group) || (has_stayed && group != pid) {
            return kill_process(pid, signal);
        }
        Err(Errno::SRCH)
    }
}
