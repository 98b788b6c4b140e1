//! Which process group is in the foreground of the terminal, and so may read from it.

use std::fs::File;
use std::io;

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{getpgid, getpgrp, getppid};
use rustix::process::{Pid, setpgid, setsid};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use super::process::Process;

/// The mask that lets a thread change the foreground group from the background. Its later threads
/// and children inherit it.
pub(crate) fn sigttou() -> SigSet {
    SigSet::from(Signal::SIGTTOU)
}

/// The group of this process. `None` if it lies outside of the PID namespace, where rustix would
/// return an invalid id.
pub(crate) fn own_group() -> Option<Pid> {
    Pid::from_raw(getpgrp().as_raw())
}

/// The group of the parent, in the same way.
pub(crate) fn parent_group() -> io::Result<Option<Pid>> {
    Ok(Pid::from_raw(getpgid(Some(getppid()))?.as_raw()))
}

/// The terminal of this session, if it has one. Stdin may be something else.
fn controlling_terminal() -> Option<File> {
    File::options().read(true).write(true).open("/dev/tty").ok()
}

/// Whether this session has a terminal. It loses it in a hang-up.
pub(crate) fn has_terminal() -> bool {
    controlling_terminal().is_some()
}

/// The group in the foreground.
fn current() -> Option<Pid> {
    tcgetpgrp(controlling_terminal()?).ok()
}

/// Whether this group is in the foreground.
pub(crate) fn is_foreground(group: Option<Pid>) -> bool {
    group.is_some() && current() == group
}

/// Puts the group `to` into the foreground if `from` is there now. Returns whether it did.
pub(crate) fn pass(from: Option<Pid>, to: Option<Pid>) -> bool {
    if !is_foreground(from) {
        return false;
    }

    let Some(terminal) = controlling_terminal() else { return false };
    let Some(to) = to else { return false };
    tcsetpgrp(&terminal, to).is_ok()
}

/// Does the same if the group `job` is there, or the command of any run in that group.
pub(crate) fn pass_within_job(job: Option<Pid>, to: Option<Pid>) -> bool {
    let Some(job) = job else { return false };
    let Some(holder) = current() else { return false };
    if Some(holder) == to {
        return true;
    }

    let is_within_job = holder == job || has_borrowed_from(holder, job);
    if current() != Some(holder) {
        // The terminal has moved during the search, as at the end of a nested run.
        return pass_within_job(Some(job), to);
    }

    is_within_job && pass(Some(holder), to)
}

/// Whether the leader of this group was started from the group `job`, and not as another job of a
/// shell there.
fn has_borrowed_from(group: Pid, job: Pid) -> bool {
    let all = Process::all();
    let Some(leader) = all.iter().find(|process| process.local_pid() == Some(group)) else { return false };

    let Some(lender) = leader.ancestors(&all).find(|ancestor| ancestor.is_in(job)) else { return false };
    !lender.is_shell()
}

/// Moves this process out of the session, and returns whether that worked. Unless a shell is left,
/// the command's group is orphaned then. The kernel fails its use of the terminal instead of
/// suspending it.
pub(crate) fn leave_session(command_group: Pid) -> bool {
    // The leader of a group cannot start a session.
    let _ = setpgid(None, Some(command_group));
    if setsid().is_ok() {
        return true;
    }

    let _ = setpgid(None, None);
    false
}
