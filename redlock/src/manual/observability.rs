//! Log events, spans and metrics.
//!
//! The library reports events and spans through [`tracing`](https://docs.rs/tracing), under targets
//! that begin with `redlock::`. Events at INFO and above mark a change of state (a node is down, a
//! lock is lost) and are not repeated for every attempt. Every acquisition is a DEBUG span.
//!
//! A call logs on your thread, like any other library. Background lines are queued for the
//! `redlock-log` thread, which passes them to the global subscriber inside a tokio runtime. Up to
//! 20,000 lines can wait, and DEBUG is dropped first. A queued line is timestamped when it is
//! written. Starting or shutting down a client waits up to 200 ms for the queue to drain. A lost
//! lock, a failed acquire or extension and the end of a leadership wait up to 5 ms, and process
//! exit up to 1 s. These calls wait only for lines that are already queued, which may not include
//! the line about the loss or the resignation itself.
//!
//! That runtime ends with the client, so a layer whose tasks must outlive the client should spawn
//! them through a stored `Handle`. As with any thread that logs, do not keep stdout locked if your
//! writer wraps it in a mutex. With other writers, the first queued line and all that follow it
//! wait until you unlock stdout.
//!
//! A call also queues its line if a delay would be unsafe, for example before it reports a loss, or
//! if the log thread has been stuck on one line for 50 ms. DEBUG lines are also queued while that
//! thread is busy with a log that takes over 0.5 ms per line.
//!
//! A line that a call has queued has your current span as its explicit parent, and keeps that span
//! open until it is written. The span is not entered, so filters on spans do not see it, and the
//! JSON format of `tracing-subscriber` shows it under `span` but not under `spans`. With a scoped
//! subscriber, the line has no parent. Filters on spans can only be asked on the log thread, so one
//! that enables DEBUG makes each release queue a line, even if that line is then filtered out.
//!
//! Nothing is queued if every client has its own environment, nor on a thread that
//! has created one of the test environments for tokio or virtual time.
//!
//! Use a non-blocking writer in production, or accept
//! [the risks of a stalled log](#a-log-that-stalls). As in any instrumented code, a subscriber that
//! panics again while a span closes during unwinding aborts the process. If your subscriber writes
//! a line when the DEBUG span of an acquisition closes, a stall there acts like a pause of your
//! thread: the guard may be invalid by the time that you get it.
//!
//! With the `metrics` feature, the library also records metrics through the
//! [`metrics`](https://docs.rs/metrics) facade. Install the recorder **before**
//! [`LocksBuilder::build`], which registers all metrics; a recorder that is installed later
//! receives nothing. **The recorder must not block.** Election metrics are registered by
//! [`Locks::election`]. Several `Locks` in one process share the same metrics. Without a recorder,
//! metrics have no measurable overhead.
//!
//! Owner tokens, passwords and URLs never appear. Lock names appear only in events and spans, never
//! in metrics. [`monitoring`](super::monitoring) lists the metrics, and the events for operators.
//! The other events and the spans are [below](#further-events).
//!
//! # Details of the metrics
//! * **`redlock_acquire_seconds`:** `busy` includes a wait limit that was too short for a reply,
//!   whose error is `Unavailable`. `unavailable` includes the startup of `redlock run`. `failed`
//!   counts calls after a shutdown or without random numbers, and `cancelled` dropped futures.
//! * **`redlock_throttled_waiters`:** its acquisitions count in `redlock_waiters` too.
//! * **`redlock_losses_total`:** `expired` includes work or a command that stopped in time because
//!   renewals failed, unless it was a leader's.
//! * **`redlock_renewal_seconds`:** `released` means that the guard was dropped meanwhile.
//! * **`redlock_votes_total`:** `not_ready` also counts a healthy node while too few others reply
//!   to compare its clock.
//! * **`redlock_node_faults`:** a client with Redis or memcached checks every 15 s, and every 5 s
//!   during a fault.
//! * **`redlock_election_ends_total`:** a stalled leader that stops in time counts as `resigned`.
//!
//! A killed command leaves its last gauges in its `--metrics-file` until it runs again. So the
//! alerts `RedlockNoLeader` and `RedlockSeveralLeaders` ignore a file whose
//! `redlock_file_timestamp_seconds` has not changed for a minute. That gauge advances every 5 s.
//! The alerts on lost locks, failed calls and lost leaderships catch a failure in a new file's
//! first run only if Prometheus scraped the exporter five minutes earlier. A full or broken disk
//! causes a warning, and a wrong path causes exit code 78.
//!
//! # A log that stalls
//! A full pipe or a stuck disk can stall a subscriber whose writer blocks. While it stalls or
//! panics, locks on independent Redis servers and memcached are still renewed. On every store,
//! `is_valid()` and the overrun hook stay on time, and so does `lost()` as long as its runtime
//! keeps running. However:
//!
//! * A call that logs can block its thread, like your own lines. A campaign blocked this way keeps
//!   its leadership, unless it has a heartbeat timeout.
//! * A store's client library can stall too: on ZooKeeper, during a Sentinel or Cluster failover,
//!   and at DEBUG on etcd or with TLS. The lock can then be lost.
//! * Waiters may start polling.
//!
//! # Limits of the warning "node needs attention"
//! `docs/runbook.md` says what to do about each `reason`. A warning begins and ends within a
//! minute, or after five minutes if the value is close to its threshold.
//!
//! * **Certificates:** those of CAs and of ZooKeeper are not checked. A host name or load balancer
//!   shows only one server's certificate, so list every member.
//! * **`certificate`:** after a renewal, the warning can last another hour if the server keeps its
//!   connections. If you remove the server, it can last 2.5 hours.
//! * **`memory` on Redis:** the warning applies to a server that does not evict, or whose policy is
//!   `volatile-*` while at most 16 of its keys, and fewer than half of them, have a TTL. A lock is
//!   then among the few keys that it can evict. Once it has evicted a key, it counts as a cache for
//!   as long as any key has a TTL, even a lock. `INFO` does not give the sizes of keys, so a server
//!   that looks like a cache can fill up without a warning.
//! * **`memory` on memcached:** the threshold is 72 %, because the server pads items and can be
//!   full at 80 %. It can still fill up without a warning if its items are very small, or if their
//!   sizes change. With `allowEviction`, only a server with `-M` gets this warning.
//! * **`connections`:** the count includes replicas and other Cluster members. memcached keeps
//!   about 25 of its `-c` for itself.
//! * **`clock`:** the permitted offset follows each client's TTL: it is 51 ms for 10 s, and 151 ms
//!   for 30 s. So short jobs can lose a vote while a leader with a TTL of 30 s does not warn.
//!
#![doc = include_str!("../telemetry/events.md")]

use crate::{Locks, LocksBuilder};
