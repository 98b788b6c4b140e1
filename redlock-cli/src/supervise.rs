//! Runs a command under a lock, for `redlock run` and `redlock elect`. No part of the command runs without the lock.
//!
//! Three processes take part, and all of them start as this program:
//!
//! * The **front** is the process that the user called. It forwards signals to the keeper, is suspended with the command, and
//!   exits with the command's exit code.
//! * The **keeper** is its child. It holds the lock, starts the command, and waits until everything of the command has ended. It runs outside of
//!   the front's process group, so signals to that group do not reach it, and it renews the lock while the front is stopped.
//!   When the front dies, the socket between them closes. The keeper then kills the command at once and releases the lock.
//! * The **command** first asks the kernel to kill it when the keeper dies, and then calls `exec`.
//!
//! By default the command leads a process group of its own. On a terminal, that group and the caller's act as one job:
//!
//! * A signal to the caller's group is repeated for the command's. The [`witness`] tells it from a signal to the front alone.
//! * A signal of the terminal to the command's group is repeated for the caller's. The [`listener`](mod@listener) reports it.
//! * The [`terminal`] goes to the group that needs it.
//!
//! With `--foreground` the command stays in the caller's group ([`grouping`]), so nothing is repeated or lent. The keeper is still outside.
//!
//! On Linux, orphans of the command become children of the keeper, or of the front if the keeper is dead (`PR_SET_CHILD_SUBREAPER`).
//! This includes processes that have started a session of their own. So keeper and front can find every process of the command, and
//! nothing is left when they have no child. Elsewhere they track process groups: see [`system`].
//!
//! Processes of another user (`sudo`) cannot be killed. The keeper holds the lock until they end, as long as renewal works.
//!
//! [`rule`] says what each signal means, and [`recipients`] which processes get it. [`stop`] decides when they get SIGTERM
//! and SIGKILL.
//!
//! The front also watches the keeper, which reports until when the lock is valid. If that time comes near and no later one was
//! reported, the front kills everything.

mod by_name;
mod callers;
mod channel;
mod descendants;
mod exec;
mod foreground;
mod front;
mod grouping;
mod job;
mod keeper;
mod lease;
mod listener;
mod margins;
mod messages;
mod notify;
mod options;
mod pipeline;
mod process;
mod recipients;
mod rule;
mod signals;
mod stop;
mod supervisor;
mod system;
mod terminal;
mod witness;

use std::process::Command;

pub(crate) use descendants::is_ancestor;
pub(crate) use exec::{Args as ExecArgs, exec};
pub(crate) use front::{front, kill_orphans};
pub(crate) use job::{Job, program_name};
pub(crate) use keeper::Keeper;
pub(crate) use listener::listener;
pub(crate) use margins::Margins;
pub(crate) use options::SignalArgs;
pub(crate) use rule::Workload;
#[cfg(feature = "demo")]
pub(crate) use signals::Signals;
pub(crate) use supervisor::{EndReason, Outcome};
pub(crate) use system::{adopt_orphans, track_group};
pub(crate) use witness::witness;

/// A command that starts this program again.
pub(crate) fn this_program() -> std::io::Result<Command> {
    use std::os::unix::process::CommandExt as _;

    let mut program = Command::new(system::own_executable()?);
    program.arg0("redlock");
    Ok(program)
}
