//! Log events, spans and metrics.
//!
//! The library reports events and spans through [`tracing`](https://docs.rs/tracing), under targets that
//! begin with `redlock::`. Events at INFO and above mark a change of state (a node is down, a lock is lost)
//! and are not repeated for every attempt. Every acquisition is a DEBUG span.
//!
//! The subscriber gets these events, and those of the stores' clients, on the thread `redlock-log`. Calls wait up to
//! 200 ms for each of their lines, the notice of a loss 5 ms, and the exit of the process 1 s. Up to 20,000 lines
//! wait for the subscriber, and DEBUG is dropped first. A line that has waited has the time at which it was written.
//!
//! That thread enters the caller's innermost span for each line, which `FmtSpan::ACTIVE` shows. A per-layer filter on an
//! outer span does not apply there. Under `cargo test`, `with_test_writer` shows the lines with the test that started
//! the thread.
//!
//! These parts still run in place, and must not block:
//!
//! * The subscriber's filters, and its handling of spans. Above DEBUG, only ZooKeeper's client opens spans. Those are
//!   closed on the log thread.
//! * A logger of the crate `log` that does not forward to `tracing`.
//! * All logging, if every client has [its own environment](LocksBuilder::env).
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
