//! Intercepts `fsync` and `fdatasync` with seccomp_unotify(2), which needs no root.
//!
//! A preloaded library would miss etcd, because Go calls the kernel directly. A tracer would slow
//! every system call.

#![allow(unsafe_code, reason = "rustix has no seccomp")]

use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::{io, mem};

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_ulong, sock_filter};

pub(super) struct Flushes(OwnedFd);

/// A call that waits for its completion.
pub(super) struct Flush(u64);

impl Flushes {
    /// Intercepts the flushes of this thread, and of the threads and processes that it starts from
    /// now on.
    pub(super) fn intercept() -> io::Result<Self> {
        let mut filter = [
            instruction(BPF_LD | BPF_W | BPF_ABS, mem::offset_of!(libc::seccomp_data, nr) as u32),
            skip_if_equal(libc::SYS_fsync as u32, 2),
            skip_if_equal(libc::SYS_fdatasync as u32, 1),
            instruction(BPF_RET, libc::SECCOMP_RET_ALLOW),
            instruction(BPF_RET, libc::SECCOMP_RET_USER_NOTIF),
        ];
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
        let unused: c_ulong = 0;

        // SAFETY: the program and its filter outlive the calls. If the first call is needed and
        // fails, so does the second.
        let listener = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, c_ulong::from(true), unused, unused, unused);
            libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
        };
        if listener < 0 {
            return Err(io::Error::last_os_error());
        }

        // SAFETY: the descriptor is new, and has no other owner.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(listener as RawFd) }))
    }

    /// Waits for the next flush. `None` once all intercepted threads have ended.
    pub(super) fn receive(&self) -> Option<Flush> {
        loop {
            let mut state = libc::pollfd { fd: self.0.as_raw_fd(), events: libc::POLLIN, revents: 0 };
            // SAFETY: the pointer leads to one entry.
            if unsafe { libc::poll(&raw mut state, 1, -1) } < 0 {
                continue;
            }
            if state.revents & libc::POLLHUP != 0 {
                return None;
            }

            // SAFETY: the structure has only integers.
            let mut call: libc::seccomp_notif = unsafe { mem::zeroed() };
            // SAFETY: the request takes this type. It fails if a signal has interrupted the flush.
            if unsafe { libc::ioctl(state.fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) } == 0 {
                return Some(Flush(call.id));
            }
        }
    }

    /// Lets the call return with success, unless its process has ended.
    pub(super) fn complete(&self, Flush(id): Flush) {
        let mut reply = libc::seccomp_notif_resp { id, val: 0, error: 0, flags: 0 };
        // SAFETY: the request takes this type.
        unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut reply) };
    }
}

fn instruction(code: u32, operand: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k: operand }
}

fn skip_if_equal(value: u32, instructions: u8) -> sock_filter {
    sock_filter { jt: instructions, ..instruction(BPF_JMP | BPF_JEQ, value) }
}
