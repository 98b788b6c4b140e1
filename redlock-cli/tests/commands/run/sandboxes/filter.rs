//! Makes a system call fail for a command and all its descendants, with a seccomp filter.

#![allow(unsafe_code, reason = "rustix has no seccomp")]

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{io, mem};

use nix::libc::{self, BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
use nix::libc::{c_int, c_long, c_ulong, seccomp_data, sock_filter};
use rustix::io::Errno;

/// Lets every use of this call fail.
pub(super) fn refusing(call: c_long, error: Errno, command: Command) -> Command {
    let filter = vec![
        load(mem::offset_of!(seccomp_data, nr)),
        skip_unless_equal(call as u32, 1),
        fail(error),
        allow(),
    ];
    filtered(filter, command)
}

/// Lets one option of prctl(2) fail, as if the kernel did not know it.
pub(super) fn refusing_prctl(option: c_int, command: Command) -> Command {
    let low_half = if cfg!(target_endian = "big") { 4 } else { 0 };
    let filter = vec![
        load(mem::offset_of!(seccomp_data, nr)),
        skip_unless_equal(libc::SYS_prctl as u32, 3),
        load(mem::offset_of!(seccomp_data, args) + low_half),
        skip_unless_equal(option as u32, 1),
        fail(Errno::INVAL),
        allow(),
    ];
    filtered(filter, command)
}

fn filtered(mut filter: Vec<sock_filter>, mut command: Command) -> Command {
    // SAFETY: `install` neither allocates nor locks.
    unsafe { command.pre_exec(move || install(&mut filter)) };
    command
}

fn install(filter: &mut [sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    let unused: c_ulong = 0;

    // SAFETY: the program outlives the calls. If the first call is needed and fails, so does the
    // second.
    let result = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, c_ulong::from(true), unused, unused, unused);
        libc::prctl(libc::PR_SET_SECCOMP, c_ulong::from(libc::SECCOMP_MODE_FILTER), &raw const program)
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

fn load(offset: usize) -> sock_filter {
    statement(BPF_LD | BPF_W | BPF_ABS, offset as u32)
}

fn skip_unless_equal(value: u32, instructions: u8) -> sock_filter {
    sock_filter { jf: instructions, ..statement(BPF_JMP | BPF_JEQ, value) }
}

fn fail(error: Errno) -> sock_filter {
    statement(BPF_RET, libc::SECCOMP_RET_ERRNO | error.raw_os_error() as u32)
}

fn allow() -> sock_filter {
    statement(BPF_RET, libc::SECCOMP_RET_ALLOW)
}

fn statement(code: u32, operand: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k: operand }
}
