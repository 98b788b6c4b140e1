//! Finds and signals processes. Systems differ in that, so there are two sides with the same items.
//!
//! | | Linux | portable, as on macOS |
//! |---|---|---|
//! | list of processes | `/proc` | ps(1), without signal handlers and open files |
//! | orphans of the command | become our children | are known by their process group |
//! | the keeper dies | the kernel kills the command | the listener does |
//!
//! `REDLOCK_BUILD_PORTABLE=1` at build time selects the portable side on Linux, so that tests can
//! run it.

pub(super) mod descendants;
#[cfg(linux_side)]
mod linux;
#[cfg(not(linux_side))]
mod portable;
pub(super) mod process;
pub(super) mod signals;
pub(super) mod tty;

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::unistd::{Pid, getsid};

#[cfg(linux_side)]
pub(crate) use linux::*;
#[cfg(not(linux_side))]
pub(crate) use portable::*;

/// Whether [`die_with_parent`] has an effect.
pub(super) const KILLS_WITH_PARENT: bool = cfg!(linux_side);

/// Whether orphans stay below this process. Otherwise the death of a parent cuts the way to its
/// children.
pub(super) fn adopts_orphans() -> bool {
    cfg!(linux_side) && adoption_error().is_none()
}

/// A command that starts this program again.
pub(crate) fn this_program() -> std::io::Result<Command> {
    let mut program = Command::new(own_executable()?);
    program.arg0("redlock");
    Ok(program)
}

/// Whether the sender of a signal stands for the terminal.
///
/// Linux names no sender for a key. macOS names the process that has written the key to the
/// terminal, such as a terminal emulator or sshd. That process is outside of the terminal's
/// session.
pub(super) fn is_terminal_program(sender: i32) -> bool {
    cfg!(target_os = "macos") && tty::has_terminal() && is_in_other_session(sender)
}

/// A process that has exited is in no session.
fn is_in_other_session(pid: i32) -> bool {
    let Ok(session) = getsid(Some(Pid::from_raw(pid))) else { return false };
    getsid(None) != Ok(session)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{self, Command, Stdio};

    use super::is_in_other_session;

    #[test]
    fn only_a_live_process_is_in_another_session() {
        assert!(!is_in_other_session(process::id().cast_signed()));

        let mut child = Command::new("setsid")
            .args(["sh", "-c", "echo; read line"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        assert!(is_in_other_session(child.id().cast_signed()));

        // The wait closes the child's stdin.
        child.wait().unwrap();
        assert!(!is_in_other_session(child.id().cast_signed()));
    }

    /// The tests of the Linux side would vanish silently with it.
    #[test]
    fn linux_is_portable_only_on_request() {
        let is_requested = option_env!("REDLOCK_BUILD_PORTABLE") == Some("1");
        assert_eq!(cfg!(linux_side), cfg!(target_os = "linux") && !is_requested);
    }
}
