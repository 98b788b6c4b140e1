//! The library's threads, and what happens if your code blocks or panics on them.
//!
//! Each `Locks` has its own threads for I/O and timers, so locks are renewed, watched and released
//! even while the caller's runtime is busy or gone. Any executor can poll the futures, within
//! [these limits](#executors).
//!
//! | thread | purpose | number |
//! |---|---|---|
//! | `redlock-io`, `redlock-timer` | connections, renewals and timers | one of each per client |
//! | `redlock-side` | fred and ZooKeeper's client, which log by themselves | one per client |
//! | `redlock-helper` | name lookups and directories | two per client, and more on demand, up to 64 each for the I/O and side threads. They keep running |
//! | `redlock-watch` | detects overruns | one per client that has an [overrun hook](Election::on_overrun) |
//! | `redlock-abort` | ends the process on time, even if the log or stderr blocks | one for each [abort](Election::abort_on_overrun) |
//! | `redlock-call` | a callback, or the read of a secret | one for the duration of each call |
//! | `redlock-log` | writes background log lines | one per process |
//!
//! Threads do not survive a `fork()`: build `Locks` after it, in each process. They also inherit
//! the signal mask of the thread that builds `Locks`, so if you use `sigwait` or `signalfd`, block
//! those signals first. ZooKeeper's client has a process-wide thread, so a child cannot use that
//! store if its parent did before the fork.
//!
//! The [`blocking`](crate::blocking) API works inside any executor, in destructors and in exit
//! handlers. On Windows, do not call it from the destructor of a thread-local. Your subscriber may
//! have lost its own thread-locals in those places: `tracing_subscriber::fmt` then panics if a call
//! logs, just as it does for your own lines. The library catches that panic, but your panic hook
//! runs first, and `panic = "abort"` ends the process.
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
//! | your executor's waker | **It must not.** | **It must not:** renewals stop. See [below](#a-waker-that-blocks). |
//! | a task on [`Locks::env`] | The task ends. | **It must not:** renewals stop. |
//!
//! Any other panic of a background task makes [`Election::health`] and [`Locks::readiness`] fail
//! permanently. With `panic = "abort"`, each panic ends the process. Your panic hook runs on the
//! panicking thread, and must not block.
//!
//! # Executors
//! A future may be polled late, on any thread, and with a new waker each time. A guard that it
//! returns is valid and is renewed, however late that is. The library never calls a waker while it
//! holds a mutex, so a waker may take a lock of its executor. Three limits remain.
//!
//! ## A call that is not polled
//! A future that is kept but not polled, as in a buffered stream with a slow consumer, blocks the
//! later waiters of its `Locks`. It also delays other processes:
//!
//! | the call has | others wait for up to |
//! |---|---|
//! | a place in the wait queue | 2 s |
//! | a grant that it has not read | one TTL |
//! | a [handoff](LocksBuilder::handoff) that it has not taken, or a permit that another waiter has requested for it | two TTLs |
//! | a lock, and further steps to take: [`Lock::acquire_each`], [`Lock::acquire_all`], [`Lock::once_per`] and [`Election::campaign`] | as long as the future lives, like a guard |
//!
//! A [takeover delay](Lock::takeover_delay) adds to these times, and a
//! [minimum hold time](Lock::hold_at_least) counts if it is longer. [`Lock::wait_at_most`] does not
//! shorten them, because it only acts when the call is polled.
//!
//! Drop a future that you no longer poll, or spawn it together with the work that needs the lock. A
//! task that returns the guard keeps the lock until you await or drop its handle. To bound the last
//! row, set [`Lock::renew_at_most`] or [`Election::heartbeat_timeout`].
//!
//! ## A waker that blocks
//! The library's threads call your wakers. While one of them blocks, no lock of that `Locks` is
//! renewed, so each is lost when its validity ends. This happens with PyO3, whose wakers need the
//! GIL, while a long call keeps the GIL.
//!
//! Spawn the future on a runtime such as tokio, and let the other executor await its `JoinHandle`.
//! A thread of that runtime then calls the waker that may block.
//!
//! ## Another executor inside a tokio task
//! Calling `futures::executor::block_on` or a similar function inside a tokio task hangs after
//! about two dozen calls. The library uses tokio's channels, which stop when a task has used up its
//! budget without yielding.
//!
//! Await the future instead. Where you cannot, use the [`blocking`](crate::blocking) API, which is
//! not affected.

use crate::{Election, Lock, Locks, LocksBuilder, TlsFiles, node};
