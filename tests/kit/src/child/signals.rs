//! The signal settings of child processes.

use std::sync::Once;
use std::{mem, ptr};

/// Keeps all later children from inheriting ignored signals, such as those of `nohup` or of a
/// script's `&`.
///
/// Each ignored signal gets an empty handler. This process still survives the signal, and `exec`
/// restores the default.
#[allow(unsafe_code, reason = "sigaction has no safe wrapper")]
pub(super) fn reset_for_children() {
    extern "C" fn discard(_: libc::c_int) {}

    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // The standard library ignores SIGPIPE, and resets it for each child.
        for signal in (1..32).filter(|&signal| signal != libc::SIGPIPE) {
            // SAFETY: Zeroes are a valid `sigaction`, the pointers are valid or null, and the
            // handler does nothing.
            unsafe {
                let mut action: libc::sigaction = mem::zeroed();
                libc::sigaction(signal, ptr::null(), &mut action);
                if action.sa_sigaction == libc::SIG_IGN {
                    action.sa_sigaction = discard as *const () as libc::sighandler_t;
                    action.sa_flags = libc::SA_RESTART;
                    assert_eq!(libc::sigaction(signal, &action, ptr::null_mut()), 0, "signal {signal}");
                }
            }
        }
    });
}

/// Makes the kernel kill the command's process when the calling thread ends.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "the setting must be made between fork and exec")]
pub(super) fn kill_with_this_thread(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt as _;

    use rustix::process::{Signal, set_parent_process_death_signal};

    // SAFETY: The closure makes one system call, and does not allocate.
    unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) };
}
