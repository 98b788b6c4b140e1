//! The library's threads, and what happens if your code blocks or panics on them.
//!
//! Each `Locks` has two threads of its own, one for I/O and one for timers, so locks are renewed, watched and
//! released even while the caller's runtime is busy or gone. Any executor can poll the futures. Up to 64
//! helper threads look up names and open directories. Once started, they keep running. A callback, or the
//! read of a secret, gets a thread that ends with it. All clients of a process share one thread for the log.
//!
//! Threads do not survive a `fork()`: build `Locks` after it, in each process.
//!
//! # Your code on the library's threads
//! | code | if it panics | if it blocks |
//! |---|---|---|
//! | `tracing` subscriber | The line is dropped, and counted. | Lines wait, and then are dropped. Calls wait for 200 ms, once. See [the limits](super::observability). |
//! | [credentials provider](LocksBuilder::credentials_provider) | The login is repeated. | Only logins wait. While two calls for a node are blocked, it gets no further login. |
//! | [password](LocksBuilder::password_file) and [TLS](TlsFiles) files | | Their last content is used after a second, until that read returns. A start needs their first read. |
//! | [overrun hook](Election::on_overrun) | Nothing else happens. | It occupies a thread. |
//! | `metrics` recorder | The value is lost. | **It must not:** renewals stop. |
//! | [your own store](node::Node) | The request fails, with an unknown effect. | **It must not:** renewals stop. |
//! | a task on [`Locks::env`] | The task ends. | **It must not:** renewals stop. |
//!
//! Any other panic of a background task makes [`Election::health`] and [`Locks::readiness`] fail permanently.
//! With `panic = "abort"`, each panic ends the process. Your panic hook runs in place, and must not block.

use crate::{Election, Locks, LocksBuilder, TlsFiles, node};
