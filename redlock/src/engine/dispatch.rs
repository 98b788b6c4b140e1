//! Carries out the flow control of [`Flow`]. All stores use it.
//!
//! If the node has capacity, a request is sent from the caller's thread. Other requests are sent by
//! one background task, which keeps their order. That task runs only while a request or a caller
//! waits. Probes, markers, watches and lists of names bypass flow control.
//!
//! This layer does not use any other part of the engine. It can delay or skip a request, but never
//! reads a vote.

mod gate;
mod outage;
mod submit;
mod task;

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::env::{Env, MutexGuard, lock};
use crate::id::{Instant, LockName};
use crate::node::{Cause, NodeError, NodeErrorKind};
use crate::protocol::{Departures, Envelope, Flow, Link, NodeMask, Quorum, RequestEnd, Sent};
use crate::telemetry::{Meters, events};
use gate::Gate;
pub(crate) use gate::{Rank, Reservation};
pub(crate) use submit::{reply_within, submit};

/// The detail of an error with [`Cause::Skipped`].
const SKIPPED: &str = "not asked: it cannot keep up with the requests of this client";

/// The callback of a queued request. Given `Ok`, it sends the request. Given `Err`, it reports that
/// the request was dropped. It must be called without holding a mutex.
type Job = Box<dyn FnOnce(Result<Sent, NodeError>) + Send>;

/// Limits the requests in flight on each node, and queues the others.
pub(crate) struct Dispatcher {
    env: Arc<dyn Env>,
    quorum: Quorum,
    addresses: Arc<[Arc<str>]>,
    meters: Meters,
    state: Mutex<State>,
    /// Wakes the background task.
    changed: Notify,
    /// Notified when a request fails while too few nodes are replying for a quorum.
    outage: Notify,
}

struct State {
    flow: Flow<Job>,
    gate: Gate,
    /// The latest error of each node.
    errors: Vec<Option<NodeError>>,
    /// Whether the background task runs.
    has_task: bool,
    /// The nodes for which the background task has dequeued requests but not sent them yet. New
    /// requests must not overtake those.
    sending: NodeMask,
}

/// Whether flow control dropped the request unsent, even though the node is replying.
pub(crate) fn is_skipped(error: &NodeError) -> bool {
    error.cause == Cause::Skipped
}

impl Dispatcher {
    pub(crate) fn new(
        env: &Arc<dyn Env>,
        quorum: Quorum,
        addresses: &Arc<[Arc<str>]>,
        meters: &Meters,
    ) -> Arc<Self> {
        let state = State {
            flow: Flow::new(quorum),
            gate: Gate::default(),
            errors: vec![None; addresses.len()],
            has_task: false,
            sending: NodeMask::default(),
        };
        Arc::new(Self {
            env: Arc::clone(env),
            quorum,
            addresses: Arc::clone(addresses),
            meters: meters.clone(),
            state: Mutex::new(state),
            changed: Notify::new(),
            outage: Notify::new(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Claims capacity on `node` for a request that the caller is about to send. Pass the result to
    /// [`finish`](Self::finish) when the request ends. If this returns `None`,
    /// [`enqueue`](Self::enqueue) the request instead.
    #[inline]
    pub(crate) fn try_send(&self, node: usize, envelope: &Envelope, now: Instant) -> Option<Sent> {
        let mut state = self.state();
        if state.sending.contains(node) {
            // Refuse, so that this request cannot overtake those that the background task is about
            // to send.
            return None;
        }

        state.flow.try_send(node, envelope, now)
    }

    /// Queues `job`. It runs exactly once: when the node has capacity, or with an error if the
    /// request is dropped unsent.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        node: usize,
        name: &LockName,
        envelope: Envelope,
        now: Instant,
        job: Job,
    ) {
        let mut state = self.state();
        // If this is a release and the matching acquire is still queued, neither is sent. The jobs
        // of both get errors.
        let cancelled = state.flow.push(node, name, envelope, job);
        self.start_task(state);
        self.run_jobs(node, cancelled, now);
    }

    /// Frees the capacity of a request that got a reply or failed with `error`.
    #[inline]
    pub(crate) fn finish(&self, node: usize, sent: Sent, error: Option<&NodeError>) {
        let now = self.env.now();
        if let Some(error) = error {
            return self.finish_failed(node, sent, error, now);
        }

        let mut state = self.state();
        state.flow.on_reply(node, sent, now);
        self.wake_task(state);
    }

    #[cold]
    fn finish_failed(&self, node: usize, sent: Sent, error: &NodeError, now: Instant) {
        let end = match error.kind {
            // A key of the wrong type does not mean that the node is failing.
            NodeErrorKind::WrongType => RequestEnd::Replied,
            NodeErrorKind::Timeout => RequestEnd::TimedOut,
            _ => RequestEnd::Failed,
        };

        let mut state = self.state();
        // Queued releases are dropped if the node has stopped replying. Their callers would
        // otherwise wait for a TTL.
        let dropped = state.flow.on_end(node, sent, end, now);
        if state.errors[node].as_ref() != Some(error) {
            state.errors[node] = Some(error.clone());
        }
        let is_outage = end != RequestEnd::Replied && state.flow.has_outage();
        self.wake_task(state);

        // The mutex is released now, so wakers and jobs may run.
        if is_outage {
            self.outage.notify_waiters();
        }
        self.run_jobs(node, dropped, now);
    }

    pub(crate) fn note_probe(&self, node: usize, round_trip: Option<Duration>) {
        self.state().flow.on_probe(node, round_trip, self.env.now());
    }

    pub(crate) fn note_failed_probe(&self, node: usize, sent: Instant) {
        self.state().flow.on_failed_probe(node, sent);
    }

    /// Records that a reply from `node` did not count as a vote. For a short time, flow control
    /// then ignores that node's capacity when it decides whether new calls may start.
    pub(crate) fn note_abstention(&self, node: usize) {
        self.state().flow.on_abstention(node, self.env.now());
    }

    /// Whether to renew all locks now. That is needed when node `failed` is down, and another node
    /// may lack the locks' keys because requests to it were skipped. The caller must act on `true`,
    /// because it is returned only once for the same skipped requests.
    pub(crate) fn must_restore(&self, failed: usize) -> bool {
        self.state().flow.must_restore(failed, self.env.now())
    }

    /// The number of renewals that may start now. There is no limit during an outage, so that every
    /// holder tries to renew and finds out about the outage.
    pub(crate) fn capacity_for_renewals(&self, now: Instant) -> usize {
        self.state().flow.capacity_for_renewals(now)
    }

    /// Runs the jobs that were taken from a node's queue. Each one either sends its request, or
    /// gets an error if flow control dropped the request.
    fn run_jobs(&self, node: usize, departures: Departures<Job>, now: Instant) {
        for (job, sent) in departures {
            job(sent.ok_or_else(|| self.skip(node, now)));
        }
    }

    /// Reports a request that is never sent, and returns its error.
    fn skip(&self, node: usize, now: Instant) -> NodeError {
        let address = &self.addresses[node];
        let mut state = self.state();
        if state.flow.link(node) == Link::Silent {
            // Report a timeout rather than an overload, because the node has stopped replying.
            let detail = "no reply to earlier requests";
            return NodeError::not_applied(address, NodeErrorKind::Timeout, detail);
        }

        // `on_skip` returns true only once for each period of lag, so that skipped requests do not
        // flood the log.
        let is_lagging = state.flow.on_skip(node, now);
        drop(state);

        self.meters.skipped(node);
        if is_lagging {
            events::node_lags(address);
        }
        NodeError::not_applied(address, NodeErrorKind::Overloaded, SKIPPED).with_cause(Cause::Skipped)
    }
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dispatcher").finish_non_exhaustive()
    }
}
