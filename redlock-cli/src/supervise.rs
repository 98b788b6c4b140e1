//! Runs a command under a lock, for `redlock run` and `redlock elect`. No part of the command runs
//! without the lock.
//!
//! Up to five processes take part, and all start as this program. Each row is a process group.
//!
//! ```text
//!                 signals          request, keeper's id
//! caller's group  ------->  FRONT  ------------------->  WITNESS
//!                           |   ^  <-------------------
//!                           |   |  signals to the group
//!        ToKeeper: signals, |   | ToFront: deadline, log lines,
//!     state of the terminal v   | keys, suspension
//! keeper's group            KEEPER  <----------------------+
//!                           |    |                         | signals of
//!            stdin, signals |    +------ dismissal -----+  | the terminal
//!                           v                           v  |
//! command's group           COMMAND                    LISTENER
//! ```
//!
//! | process | parent | job |
//! |---|---|---|
//! | [`front`](mod@front) | the caller | Forwards signals, and exits as the command did. Kills everything if the keeper dies or misses its deadline |
//! | [`keeper`] | front | Holds the lock until all processes of the command have ended. Kills them if the lock ends or the front dies |
//! | command | keeper | Asks the kernel to kill it when the keeper dies, and then calls [`exec`](mod@exec) |
//! | witness | front | Tells a signal to the caller's group from one to the front alone. Runs on a terminal, or with `--foreground` |
//! | listener | keeper | Reports keys, which the front repeats for the caller. Runs on a [`terminal`], and always outside Linux |
//!
//! With `--foreground` the command stays in the caller's group, and has no listener.

mod exec;
mod front;
mod ipc;
mod keeper;
mod options;
mod signal_rule;
mod system;
mod systemd;
mod terminal;

pub(crate) use exec::{Args as ExecArgs, exec};
pub(crate) use front::{front, witness::witness};
pub(crate) use keeper::job::{Job, program_name};
pub(crate) use keeper::{
    front_link::FrontLink,
    late_exit::{DelayedRelease, delay_exit},
    lifecycle::EndReason,
    run,
    supervisor::{Ending, Outcome},
};
pub(crate) use options::{SignalArgs, margins::Margins};
pub(crate) use signal_rule::Workload;
pub(crate) use system::descendants::{is_ancestor, kill_orphans};
#[cfg(feature = "demo")]
pub(crate) use system::signals::Signals;
pub(crate) use system::{adopt_orphans, this_program, track_group};
pub(crate) use terminal::listener::listener;
