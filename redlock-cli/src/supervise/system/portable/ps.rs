//! The list of all processes, from ps(1). Its options mean the same on macOS and Linux.

use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Pid;

use crate::supervise::system::process::Process;

/// The longest silence of ps. The front kills the command if this makes the keeper miss the end of
/// the lock.
const TIMEOUT: Duration = Duration::from_secs(2);

/// All processes. `None` if ps fails, as in a sandbox or at the limit of processes.
pub(super) fn list() -> Option<Vec<Process>> {
    let (mut ours, theirs) = UnixStream::pair().ok()?;
    ours.set_read_timeout(Some(TIMEOUT)).ok()?;

    // Variables could change the format. A group of its own keeps the terminal's signals away.
    let mut ps = Command::new("/bin/ps")
        .args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "ucomm="])
        .env_clear()
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(OwnedFd::from(theirs))
        .stderr(Stdio::null())
        .spawn()
        .ok()?;

    let mut output = Vec::new();
    let is_complete = ours.read_to_end(&mut output).is_ok();
    if !is_complete {
        let _ = ps.kill();
    }
    let status = ps.wait().ok()?;
    if !is_complete || !status.success() {
        return None;
    }

    let mut all: Vec<Process> = String::from_utf8_lossy(&output).lines().filter_map(parse).collect();
    all.retain(|process| process.pid != Pid::from_child(&ps).as_raw_pid());

    // The list must have this process at least, so an empty one was not understood.
    (!all.is_empty()).then_some(all)
}

fn parse(line: &str) -> Option<Process> {
    let mut fields = line.split_whitespace();
    let pid = fields.next()?.parse().ok()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let state = fields.next()?;

    Some(Process {
        pid,
        parent,
        group,
        session: session_of(pid),
        program: fields.collect::<Vec<_>>().join(" "),
        // The letter l means that further threads run.
        is_zombie: state.starts_with('Z') && !state.contains('l'),
        may_be_stopped: state.starts_with(['T', 'Z']),
        is_busy: state.starts_with(['R', 'D', 'U']),
        caught: Process::assumed_handlers(),
        ..Process::default()
    })
}

/// The session of a process, or 0 if it has ended.
pub(super) fn session_of(pid: i32) -> i32 {
    nix::unistd::getsid(Some(nix::unistd::Pid::from_raw(pid))).map_or(0, nix::unistd::Pid::as_raw)
}
