//! Log events, spans and metrics.
//!
//! The library reports events and spans through [`tracing`](https://docs.rs/tracing), under targets that
//! begin with `redlock::`. Events at INFO and above mark a change of state (a node is down, a lock is lost)
//! and are not repeated for every attempt. Every acquisition is a DEBUG span.
//!
//! A call logs on your thread, like any other library. Background lines are queued for the `redlock-log` thread,
//! which passes them to the global subscriber inside a tokio runtime. Up to 20,000 lines can wait, and DEBUG is
//! dropped first. A queued line is timestamped when it is written. Starting or shutting down a client waits up to
//! 200 ms for the queue to drain. A lost lock, a failed acquire or extension and the end of a leadership wait up to
//! 5 ms, and process exit up to 1 s. These calls wait only for lines that are already queued, which may not include the
//! line about the loss or the resignation itself.
//!
//! That runtime ends with the client, so a layer whose tasks must outlive the client should spawn them through a
//! stored `Handle`. As with any thread that logs, do not keep stdout locked if your writer wraps it in a mutex.
//! With other writers, the first queued line and all that follow it wait until you unlock stdout.
//!
//! A call also queues its line if a delay would be unsafe, for example before it reports a loss, or if the log
//! thread has been stuck on one line for 50 ms. DEBUG lines are also queued while that thread is busy with a log
//! that takes over 0.5 ms per line.
//!
//! A line that a call has queued has your current span as its explicit parent, and keeps
//! that span open until it is written. The span is not entered, so filters on spans do not see it, and the JSON
//! format of `tracing-subscriber` shows it under `span` but not under `spans`. With a scoped subscriber, the line
//! has no parent. Filters on spans can only be asked on the log thread, so one that enables DEBUG makes each release queue
//! a line, even if that line is then filtered out.
//!
//! Nothing is queued if every client has its own environment, nor on a thread that
//! has created one of the test environments for tokio or virtual time.
//!
//! Use a non-blocking writer in production. "A log that stalls" in `docs/monitoring.md` explains what happens
//! without one. As in any instrumented code, a subscriber that panics again while a span closes during unwinding
//! aborts the process. If your subscriber writes a line when the DEBUG span of an acquisition closes, a stall there
//! acts like a pause of your thread: the guard may be invalid by the time that you get it.
//!
//! With the `metrics` feature, the library also records metrics through the
//! [`metrics`](https://docs.rs/metrics) facade. Install the recorder **before** [`LocksBuilder::build`],
//! which registers all metrics; a recorder that is installed later receives nothing. **The recorder must not
//! block.**
//!
//! Owner tokens, passwords and URLs never appear. Lock names appear only in events and spans, never in
//! metrics. `docs/monitoring.md` lists the metrics, warnings and errors. The other events and the spans are
//! [below](#info-and-debug-events).
//!
#![doc = include_str!("../telemetry/events.md")]

use crate::LocksBuilder;
