//! Which process group is in the foreground of the terminal, and so may read from it.

use std::fs::File;
use std::io;

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{getpgid, getpgrp, getppid};
use rustix::fs::{FileType, Stat, fstat};
use rustix::process::Pid;
use rustix::termios::{isatty, tcgetpgrp, tcsetpgrp};

/// Lets this thread change the foreground group from the background, where SIGTTOU would stop it. Threads and processes that it starts
/// later inherit this.
pub(super) fn block_sigttou() -> io::Result<()> {
    Ok(sigttou().thread_block()?)
}

/// Undoes [`block_sigttou`].
pub(super) fn unblock_sigttou() -> io::Result<()> {
    Ok(sigttou().thread_unblock()?)
}

fn sigttou() -> SigSet {
    SigSet::from(Signal::SIGTTOU)
}

/// The group of this process. `None` if it lies outside of the PID namespace, where rustix would return an invalid id.
pub(super) fn own_group() -> Option<Pid> {
    Pid::from_raw(getpgrp().as_raw())
}

/// The group of the parent, in the same way.
pub(super) fn parent_group() -> io::Result<Option<Pid>> {
    Ok(Pid::from_raw(getpgid(Some(getppid()))?.as_raw()))
}

/// The terminal of this session, if it has one. Stdin may be something else.
fn controlling_terminal() -> Option<File> {
    File::options().read(true).write(true).open("/dev/tty").ok()
}

/// Whether this session has a terminal. It loses it in a hang-up.
pub(super) fn has_terminal() -> bool {
    controlling_terminal().is_some()
}

/// Whether this group is in the foreground.
pub(super) fn is(group: Option<Pid>) -> bool {
    controlling_terminal()
        .is_some_and(|terminal| tcgetpgrp(&terminal).is_ok_and(|found| Some(found) == group))
}

/// Puts the group `to` into the foreground if `from` is there now. Returns whether it did.
pub(super) fn pass(from: Option<Pid>, to: Option<Pid>) -> bool {
    is(from) && controlling_terminal().zip(to).is_some_and(|(terminal, to)| tcsetpgrp(&terminal, to).is_ok())
}

/// Does the same only if stdin is the terminal, and no output goes to a pipe. Other programs of a pipeline may need the terminal.
pub(super) fn pass_outside_pipeline(from: Option<Pid>, to: Option<Pid>) {
    let is_pipe =
        |found: Stat| matches!(FileType::from_raw_mode(found.st_mode), FileType::Fifo | FileType::Socket);
    if isatty(io::stdin())
        && !fstat(io::stdout()).is_ok_and(is_pipe)
        && !fstat(io::stderr()).is_ok_and(is_pipe)
    {
        pass(from, to);
    }
}
