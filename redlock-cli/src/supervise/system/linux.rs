//! The Linux side: `/proc` shows the processes, and orphans become our children.
//!
//! So no process drops out of the tree, which is empty exactly when we have no child. Only `wait`
//! decides that, because `/proc` may hide processes. A hidden child of a hidden process is found
//! once its parent has died.
//!
//! A sandbox may refuse the adoption. Orphans are then out of reach, and the keeper warns of that.
//!
//! `/proc` may belong to an outer PID namespace, as after `unshare --pid` without a new mount. Its
//! ids then differ from those that system calls take. All fields have the ids of `/proc`;
//! [`Process::local_pid`] translates.
//!
//! With `hidepid`, `/proc` hides even a process of the same user that has switched core dumps off.
//! The kernel still lists it among the children of its parent.

use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};
use std::{fmt, fs, io};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};

use super::process::{Process, below};
use super::signals::SignalSet;
use crate::mounts;

const NULL_DEVICE: &str = "/dev/null";
/// More than the length of any `stat` file, which has 52 fields of at most 64 bytes.
const MAX_STAT_LENGTH: u16 = 4096;

/// This very program, even if its file has been replaced since it started.
pub(crate) fn own_executable() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// The error with which the system has refused [`adopt_orphans`].
static ADOPTION_ERROR: OnceLock<Errno> = OnceLock::new();

/// Makes this process the parent of orphans below it. [`adoption_error`] has the result.
pub(crate) fn adopt_orphans() {
    if let Err(error) = rustix::process::set_child_subreaper(Some(rustix::process::getpid())) {
        ADOPTION_ERROR.get_or_init(|| error);
    }
}

/// Why orphans escape from this process, as they do under qemu-user 7.2.
pub(crate) fn adoption_error() -> Option<Errno> {
    ADOPTION_ERROR.get().copied()
}

/// Whether this link below `/proc` stands for `/dev/null`, opened only for reading.
fn is_read_only_null(link: &str) -> bool {
    // The permissions of the link are the mode of the open file.
    let is_read_only = fs::symlink_metadata(link).is_ok_and(|link| link.permissions().readonly());
    is_read_only && fs::read_link(link).is_ok_and(|file| file == Path::new(NULL_DEVICE))
}

/// Opens stdin for writing too if it is `/dev/null`, as under systemd. The foreground commands of a
/// script inherit that, and so differ from its [background jobs](Process::has_null_input).
pub(crate) fn reopen_null_input() {
    if is_read_only_null("/proc/self/fd/0")
        && let Ok(null) = fs::File::options().read(true).write(true).open(NULL_DEVICE)
    {
        // The command can run with either.
        let _ = rustix::stdio::dup2_stdin(null);
    }
}

/// Asks the kernel to kill this process when its parent dies.
pub(crate) fn die_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Checks that the system allows [`die_with_parent`], by withdrawing that request. Call it only in
/// a process that this program has forked, because no such request survives a fork.
pub(crate) fn check_die_with_parent() -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(None)?)
}

/// Prevents a core dump to a program. The limit on its size applies only to files.
pub(crate) fn forbid_piped_core_dump() -> io::Result<()> {
    Ok(rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?)
}

/// Whether the signals that another process catches or ignores are known. gVisor shows none.
pub(crate) fn shows_handlers() -> bool {
    static SHOWS_HANDLERS: LazyLock<bool> = LazyLock::new(|| {
        // This process has handlers. qemu-user omits them from `/proc/self/stat`, although it shows
        // those of other processes, so the entry of the thread is read.
        read_as_shown("thread-self").is_none_or(|own| own.caught != SignalSet::default())
    });

    *SHOWS_HANDLERS
}

// Orphans are adopted, so no groups need tracking. The portable side documents these four
// functions.
pub(crate) fn track_group(_group: Option<Pid>) {}

pub(crate) fn forget_empty_groups() {}

pub(crate) fn signal_tracked_groups(_signal: Signal) {}

pub(crate) fn has_orphans() -> bool {
    false
}

/// The running processes below this one, parents first.
pub(crate) fn find_descendants() -> Vec<Process> {
    let Some(own) = Process::own() else { return Vec::new() };
    let all = Process::all();

    let mut found = below(own.pid, &all, |parent| unlisted_children(parent, &all));
    found.retain(|process| !process.is_zombie);
    found
}

/// Why [`find_descendants`] may miss a process that only a signal to its group would reach.
pub(crate) fn why_search_is_incomplete() -> Option<&'static str> {
    let proc = mounts::containing(Path::new("/proc"), "self")?;
    proc.file_system
        .contains("hidepid=")
        .then_some("/proc hides processes (hidepid, or ProtectProc under systemd)")
}

/// The children that are missing from `all`, because they are new or hidden.
fn unlisted_children(parent: i32, all: &[Process]) -> Vec<Process> {
    let unlisted = children(parent).into_iter().filter(|&pid| all.iter().all(|process| process.pid != pid));
    unlisted.map(|pid| read(pid).unwrap_or_else(|| Process::hidden(parent, pid))).collect()
}

/// Whether a child remains, although a search has found none.
pub(crate) fn may_have_hidden_child() -> bool {
    has_child(WaitId::All)
}

/// Signals a process group that has a child of this process. That child keeps the group's id from
/// being used again.
pub(crate) fn signal_group(group: Pid, signal: Signal) {
    if has_child(WaitId::Pgid(Some(group))) {
        let _ = kill_process_group(group, signal);
    }
}

/// Whether Linux knows such a child. Collects none.
fn has_child(id: WaitId<'_>) -> bool {
    waitid(id, WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT).is_ok()
}

/// Whether a signal has ended this process, and its parent has not collected it yet.
pub(crate) fn was_killed(pid: i32) -> bool {
    /// The position of `exit_code` in proc(5), counted from 1.
    const EXIT_STATUS_FIELD: usize = 52;
    /// The bits of an exit status that hold the number of the fatal signal.
    const SIGNAL_BITS: i32 = 0x7f;

    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The third field, the state, follows the program's name.
    let fields: Vec<_> = stat.rsplit(") ").next().unwrap_or_default().split_whitespace().collect();
    let is_zombie = fields.first() == Some(&"Z");
    if !is_zombie {
        return false;
    }

    let Some(status) = fields.get(EXIT_STATUS_FIELD - 3) else { return false };
    status.parse::<i32>().is_ok_and(|status| status & SIGNAL_BITS != 0)
}

impl Process {
    pub(crate) fn own() -> Option<Self> {
        read("self")
    }

    pub(crate) fn with_id(pid: i32) -> Option<Self> {
        read(pid)
    }

    pub(crate) fn all() -> Vec<Self> {
        let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };

        let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        pids.filter_map(read).collect()
    }

    /// Whether it still runs.
    pub(crate) fn is_alive(&self) -> bool {
        if let Some(now) = read(self.pid)
            && !self.is_hidden
        {
            return now.is(self) && !now.is_zombie;
        }

        // A hidden process is listed only among the children of its parent. An orphan moves from
        // that list to ours.
        children(self.parent).contains(&self.pid) || children("self").contains(&self.pid)
    }

    pub(crate) fn executable_name(&self) -> String {
        // The field `program` has the name of the script.
        let file = fs::read_link(format!("/proc/{}/exe", self.pid)).unwrap_or_default();
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        // An update replaces the file of a running shell.
        name.trim_end_matches(" (deleted)").to_owned()
    }

    /// The device and inode of the pipe that it has open as this descriptor.
    pub(crate) fn pipe(&self, descriptor: i32) -> Option<(u64, u64)> {
        let file = fs::metadata(format!("/proc/{}/fd/{descriptor}", self.pid)).ok()?;
        file.file_type().is_fifo().then(|| (file.dev(), file.ino()))
    }

    /// The [pipes](Self::pipe) that it has open only for writing.
    pub(crate) fn output_pipes(&self) -> Vec<(u64, u64)> {
        let Ok(links) = fs::read_dir(format!("/proc/{}/fd", self.pid)) else { return Vec::new() };

        let mut pipes = Vec::new();
        for link in links.flatten() {
            // The permissions of the link are the mode of the open file.
            let is_write_only = link.metadata().is_ok_and(|link| link.mode() & 0o600 == 0o200);
            let descriptor = link.file_name().to_str().and_then(|name| name.parse().ok());
            if is_write_only {
                pipes.extend(descriptor.and_then(|descriptor| self.pipe(descriptor)));
            }
        }
        pipes
    }

    /// Whether its stdin is `/dev/null`, opened only for reading as a shell does it. Container
    /// runtimes open it for writing too.
    pub(crate) fn has_null_input(&self) -> bool {
        is_read_only_null(&format!("/proc/{}/fd/0", self.pid))
    }

    /// Whether its only thread waits for input from a pipe.
    pub(crate) fn is_blocked_on_pipe(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid)).map_or(0, Iterator::count);
        let function = fs::read_to_string(format!("/proc/{}/wchan", self.pid)).unwrap_or_default();

        // The name of the function depends on the kernel's version.
        threads == 1 && (function.contains("pipe_read") || function.contains("pipe_wait"))
    }

    /// Its id in the PID namespace of this process.
    pub(crate) fn local_pid(&self) -> Option<Pid> {
        let levels = namespace_ids("self").len();
        if levels <= 1 {
            // `/proc` belongs to our own namespace.
            return Pid::from_raw(self.pid);
        }

        let ids = namespace_ids(self.pid);
        Pid::from_raw(*ids.get(levels - 1)?)
    }

    /// Sends a signal, but never to a later process with the same id.
    pub(crate) fn send(&self, signal: Signal) -> rustix::io::Result<()> {
        let pid = self.local_pid().ok_or(Errno::SRCH)?;

        let result = self.send_by_descriptor(pid, signal);
        if matches!(result, Ok(()) | Err(Errno::SRCH)) {
            return result;
        }

        // Linux before 5.3 has no such descriptors, and a sandbox may refuse them with any error.
        if !self.is_alive() {
            return Err(Errno::SRCH);
        }
        kill_process(pid, signal)
    }

    fn send_by_descriptor(&self, pid: Pid, signal: Signal) -> rustix::io::Result<()> {
        // The descriptor names one process permanently, so the id cannot change hands between the
        // check and the signal.
        let file = rustix::process::pidfd_open(pid, rustix::process::PidfdFlags::empty())?;
        if !self.is_alive() {
            return Err(Errno::SRCH);
        }

        rustix::process::pidfd_send_signal(file, signal)
    }
}

/// The ids of a process's children, hidden ones included. Empty on a kernel without
/// `CONFIG_PROC_CHILDREN`.
fn children(entry: impl fmt::Display) -> Vec<i32> {
    let Ok(threads) = fs::read_dir(format!("/proc/{entry}/task")) else { return Vec::new() };

    // Each thread lists only its own children.
    let mut pids = Vec::new();
    for thread in threads.flatten() {
        let Ok(list) = fs::read_to_string(thread.path().join("children")) else { continue };
        pids.extend(list.split_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
    }
    pids
}

/// The ids of a process, from the namespace of `/proc` down to its own.
fn namespace_ids(entry: impl fmt::Display) -> Vec<i32> {
    let status = fs::read(format!("/proc/{entry}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    ids.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// Reads an entry of `/proc`: `self`, or an id.
fn read(entry: impl fmt::Display) -> Option<Process> {
    let mut process = read_as_shown(entry)?;
    if !shows_handlers() {
        process.caught = Process::assumed_handlers();
    }
    Some(process)
}

fn read_as_shown(entry: impl fmt::Display) -> Option<Process> {
    // A search reads this file of every process. It reports a size of 0, so `fs::read` would need
    // several system calls to grow its buffer.
    let file = fs::File::open(format!("/proc/{entry}/stat")).ok()?;
    let mut stat = Vec::with_capacity(MAX_STAT_LENGTH.into());
    file.take(MAX_STAT_LENGTH.into()).read_to_end(&mut stat).ok()?;

    parse(&String::from_utf8_lossy(&stat))
}

/// Parses a line in the format of proc(5). The program's name is in brackets, and may contain
/// brackets itself.
fn parse(line: &str) -> Option<Process> {
    let (start, rest) = line.rsplit_once(')')?;
    let (pid, program) = start.split_once(" (")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();

    // The state is that of the main thread, which may end before the others.
    let state = *fields.first()?;
    let has_main_ended = matches!(state, "Z" | "X");
    let threads: u32 = fields.get(17)?.parse().ok()?;

    Some(Process {
        pid: pid.parse().ok()?,
        program: program.to_owned(),
        is_zombie: has_main_ended && threads <= 1,
        may_be_stopped: has_main_ended || state == "T",
        is_busy: matches!(state, "R" | "D"),
        is_hidden: false,
        parent: fields.get(1)?.parse().ok()?,
        group: fields.get(2)?.parse().ok()?,
        session: fields.get(3)?.parse().ok()?,
        start_time: fields.get(19)?.parse().ok()?,
        ignored: SignalSet::from_mask(fields.get(30)?.parse().ok()?),
        caught: SignalSet::from_mask(fields.get(31)?.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_parsed_whatever_the_program_is_called() {
        let line =
            "7 (a) b) (c) S 1 5 3 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 4242 9 9 9 9 9 9 9 9 9 9 4097 2 9";
        let process = Process {
            pid: 7,
            program: "a) b) (c".to_owned(),
            parent: 1,
            group: 5,
            session: 3,
            is_zombie: false,
            may_be_stopped: false,
            is_busy: false,
            is_hidden: false,
            start_time: 4_242,
            ignored: SignalSet::default().with(Signal::HUP).with(Signal::PIPE),
            caught: SignalSet::default().with(Signal::INT),
        };

        assert_eq!(parse(line), Some(process));
        assert_eq!(parse("7 (a) S 1"), None);
    }
}
