//! `redlock run`, `elect` and `observe` with real commands.

mod checks;
mod cleanup;
mod codes;
mod conflicts;
mod elect;
mod endings;
#[cfg(linux_side)] // Only `/proc` tells the background jobs of a script from its steps.
mod entry_scripts;
mod foreground;
#[cfg(linux_side)] // Only that side reads `/proc`.
mod hidden;
mod late_grants;
#[cfg(target_os = "linux")] // The fixture reads `/proc`, and compares with util-linux.
mod like_flock;
mod limits;
mod loss;
#[cfg(linux_side)] // systemd and the credentials of a datagram exist only there.
mod notify;
mod orphans;
mod outages;
mod outliving;
mod priority;
mod probes;
#[cfg(linux_side)] // Only that side sees that a shell ignores the signal.
mod quit;
mod readers;
mod retry;
#[cfg(linux_side)] // The sandboxes are those of Linux.
mod sandboxes;
mod sharing;
mod signal_table;
mod signals;
mod stopping;
mod telemetry;
#[cfg(target_os = "linux")] // The fixture needs `setsid --ctty` and `/proc`.
mod terminal;
