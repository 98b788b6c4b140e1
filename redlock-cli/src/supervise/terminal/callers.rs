//! The programs that have called the front and share its process group, as the keeper sees them.

use rustix::io::Errno;
use rustix::process::{Pid, Signal, test_kill_process};

use crate::supervise::system::process::Process;

/// The ancestors of the front in its group.
fn callers(all: &[Process]) -> Vec<&Process> {
    let Some(keeper) = Process::own() else { return Vec::new() };
    let Some(front) = keeper.parent_in(all) else { return Vec::new() };

    front.ancestors(all).take_while(|caller| caller.group == front.group).collect()
}

/// Whether a caller belongs to another user, so that the front cannot pass keys on to it.
pub(crate) fn refuse_signals(group: Option<Pid>) -> bool {
    let all = Process::all();
    let visible = callers(&all).into_iter().filter_map(Process::local_pid);

    // `/proc` may hide other users, but the group's id is that of its first process.
    visible.chain(group).any(|pid| test_kill_process(pid) == Err(Errno::PERM))
}

/// Whether a caller handles this signal at once. A shell runs its trap only after its child has
/// exited.
pub(crate) fn handle(signal: Signal) -> bool {
    callers(&Process::all()).iter().any(|caller| caller.caught.contains(signal) && !caller.is_shell())
}

/// Whether a caller may be handling a key, or the front passing it on.
pub(crate) fn are_busy(all: &[Process]) -> bool {
    let front = Process::own().and_then(|keeper| keeper.parent_in(all));
    callers(all).into_iter().chain(front).any(|process| process.is_busy)
}
