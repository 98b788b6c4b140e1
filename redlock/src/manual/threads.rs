//! The library's threads, and what happens if your code blocks or panics on them.
//!
//! Each `Locks` has its own threads for I/O and timers, so locks are renewed, watched and released even while
//! the caller's runtime is busy or gone. Any executor can poll the futures.
//!
//! | thread | purpose | number |
//! |---|---|---|
//! | `redlock-io`, `redlock-timer` | connections, renewals and timers | one of each per client |
//! | `redlock-side` | fred and ZooKeeper's client, which log by themselves | one per client |
//! | `redlock-helper` | name lookups and directories | two per client, and more on demand, up to 64 each for the I/O and side threads. They keep running |
//! | `redlock-watch` | detects overruns | one per client that has an [overrun hook](Election::on_overrun) |
//! | `redlock-call` | a callback, or the read of a secret | one for the duration of each call |
//! | `redlock-log` | writes background log lines | one per process |
//!
//! Threads do not survive a `fork()`: build `Locks` after it, in each process. They also inherit the signal mask
//! of the thread that builds `Locks`, so if you use `sigwait` or `signalfd`, block those signals first.
//! ZooKeeper's client has a process-wide thread, so a child cannot use that store if its parent did before the fork.
//!
//! The [`blocking`](crate::blocking) API works inside any executor, in destructors and in exit handlers. On Windows,
//! do not call it from the destructor of a thread-local. Your subscriber may have lost its own thread-locals in those
//! places: `tracing_subscriber::fmt` then panics if a call logs, just as it does for your own lines. The library catches
//! that panic, but your panic hook runs first, and `panic = "abort"` ends the process.
//!
//! # Your code on the library's threads
//! | code | if it panics | if it blocks |
//! |---|---|---|
//! | `tracing` subscriber | The line is dropped, and counted. | Background lines are queued, and eventually dropped. A call that logs can block. See [logging](super::observability). |
//! | [credentials provider](LocksBuilder::credentials_provider) | The login is retried. | Only logins wait. While two calls for a node are blocked, no further login to it is attempted. |
//! | [password](LocksBuilder::password_file) and [TLS](TlsFiles) files | | Their last content is used after a second, until that read returns. Startup waits for the first read. |
//! | [overrun hook](Election::on_overrun) | Nothing else happens. | It occupies a thread. |
//! | `metrics` recorder | The value is lost. | **It must not:** renewals stop. |
//! | [your own store](node::Node) | The request fails, with an unknown effect. | **It must not:** renewals stop. |
//! | a task on [`Locks::env`] | The task ends. | **It must not:** renewals stop. |
//!
//! Any other panic of a background task makes [`Election::health`] and [`Locks::readiness`] fail permanently.
//! With `panic = "abort"`, each panic ends the process. Your panic hook runs on the panicking thread, and
//! must not block.

use crate::{Election, Locks, LocksBuilder, TlsFiles, node};
