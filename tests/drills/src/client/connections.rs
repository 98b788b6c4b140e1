//! Counts the attempts of this process to connect.
//!
//! A server cannot tell the builds apart, and a proxy would hide a refusal. So this program defines
//! `connect` itself, and the linker prefers that to the function of the C library.

use std::sync::atomic::{AtomicUsize, Ordering};

static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);

/// The number of attempts since the last call.
pub(crate) fn take_count() -> usize {
    ATTEMPTS.swap(0, Ordering::Relaxed)
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "replaces a function of the C library")]
#[unsafe(no_mangle)]
unsafe extern "C" fn connect(
    socket: libc::c_int,
    address: *const libc::sockaddr,
    length: libc::socklen_t,
) -> libc::c_int {
    ATTEMPTS.fetch_add(1, Ordering::Relaxed);

    // SAFETY: the kernel validates the arguments, and only reads the address.
    unsafe { libc::syscall(libc::SYS_connect, socket, address, length) as libc::c_int }
}
