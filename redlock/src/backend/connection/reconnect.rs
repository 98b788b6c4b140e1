//! Maintains a connection to a server: opens it, publishes its state, and reconnects with backoff.
//!
//! A caller that needs the server can request an *early attempt*, which shortens the backoff.
//! Otherwise a rolling restart would stop the next server before clients have noticed that the
//! previous one is back.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use tokio::sync::{Notify, watch};

use super::dial::Dialer;
use super::task::within;
use crate::backend::fault::Fault;
use crate::node::{Cause, NodeError, NodeErrorKind, NodeFuture};
use crate::telemetry::Link;

/// The upper limit of the first backoff pause. The limit doubles with each failure.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The maximum backoff pause.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Each early attempt raises the limit of the pause before the next one by this much.
const EARLY_PAUSE_STEP: Duration = Duration::from_millis(20);
/// The pause before an early attempt stops growing at this value.
const MAX_EARLY_PAUSE: Duration = Duration::from_millis(400);

/// Whether a server can be used.
#[derive(Debug)]
pub(crate) enum ConnectionState<S> {
    /// The first attempt is under way.
    Connecting,
    /// The connection is set up, with this session.
    Connected(Arc<S>),
    /// The last attempt failed, or the connection ended. Further attempts follow.
    Disconnected(Fault),
}

impl<S> ConnectionState<S> {
    pub(crate) fn session(&self) -> Option<&Arc<S>> {
        match self {
            Self::Connected(session) => Some(session),
            Self::Connecting | Self::Disconnected(_) => None,
        }
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(self, Self::Disconnected(_))
    }
}

/// The state of a connection, which others can read and wait for.
#[derive(Debug)]
pub(crate) struct Connectivity<S> {
    state: watch::Sender<ConnectionState<S>>,
    /// Signalled when a caller requests an early attempt. Pending requests are coalesced.
    demand: Arc<Notify>,
}

impl<S> Connectivity<S> {
    pub(crate) fn new() -> Self {
        Self { state: watch::Sender::new(ConnectionState::Connecting), demand: Arc::default() }
    }

    pub(crate) fn now(&self) -> watch::Ref<'_, ConnectionState<S>> {
        self.state.borrow()
    }

    pub(crate) fn set(&self, state: ConnectionState<S>) {
        self.state.send_replace(state);
    }

    /// Records that the server has accepted a TCP connection. This replaces an earlier "connection
    /// refused" error, so that callers wait for the setup instead of assuming that the server is
    /// still down.
    pub(crate) fn on_opened(&self) {
        self.state.send_if_modified(|state| {
            let is_outdated =
                matches!(state, ConnectionState::Disconnected(failure) if failure.cause.has_refusal());
            if is_outdated {
                let detail = "the server has returned, and the connection is being set up";
                *state =
                    ConnectionState::Disconnected(Fault::not_applied(NodeErrorKind::Unreachable, detail));
            }
            is_outdated
        });
    }

    /// Waits for a state that satisfies `is_wanted`. Returns that state's session, or its failure
    /// if it has no session.
    pub(crate) async fn wait_for(
        &self,
        is_wanted: impl FnMut(&ConnectionState<S>) -> bool,
    ) -> Result<Arc<S>, Fault> {
        match self.state.subscribe().wait_for(is_wanted).await.as_deref() {
            Ok(ConnectionState::Connected(session)) => Ok(Arc::clone(session)),
            Ok(ConnectionState::Disconnected(failure)) => Err(failure.clone()),
            // The wait cannot fail, because `self` owns the sender.
            Ok(ConnectionState::Connecting) | Err(_) => Err(not_yet()),
        }
    }

    /// Returns the session, or the failure. Waits only for the first attempt to connect.
    pub(crate) async fn first(&self) -> Result<Arc<S>, Fault> {
        self.wait_for(|state| !matches!(state, ConnectionState::Connecting)).await
    }

    /// [`Node::reconnect`](crate::node::Node::reconnect) for this connection.
    pub(crate) fn reconnect(&self, node: &Arc<str>) -> NodeFuture<()>
    where
        S: Send + Sync + 'static,
    {
        let demand = Arc::clone(&self.demand);
        let node = Arc::clone(node);
        let mut states = self.state.subscribe();

        // The call itself requests one attempt, even if the future is never polled.
        let mut outcome = request_early_attempt(&states.borrow_and_update(), &demand, &node);

        Box::pin(async move {
            loop {
                if let Some(outcome) = outcome {
                    return outcome;
                }
                if states.changed().await.is_err() {
                    // The node was dropped.
                    return std::future::pending().await;
                }
                outcome = request_early_attempt(&states.borrow_and_update(), &demand, &node);
            }
        })
    }

    /// Calls `refresh` to request a new session, and waits for one that is newer than `old` and
    /// satisfies `is_changed`. Gives up after three tries, or if the connection is down.
    pub(crate) async fn refresh(&self, old: &Arc<S>, refresh: impl Fn(), is_changed: impl Fn(&S) -> bool) {
        let mut seen = Arc::clone(old);
        // Try more than once, because a refresh that was already running may have read the server
        // before the change.
        for _ in 0..3 {
            refresh();
            let is_new =
                |state: &ConnectionState<S>| !state.session().is_some_and(|now| Arc::ptr_eq(now, &seen));
            let Ok(session) = self.wait_for(is_new).await else { return };
            if is_changed(&session) {
                return;
            }

            seen = session;
        }
    }
}

/// Requests an early attempt to connect, and returns `None`. If we are already connected, or an
/// early attempt would not help, returns the final result of the reconnect instead.
fn request_early_attempt<S>(
    state: &ConnectionState<S>,
    demand: &Notify,
    node: &Arc<str>,
) -> Option<Result<(), NodeError>> {
    match state {
        ConnectionState::Connected(_) => Some(Ok(())),
        ConnectionState::Disconnected(failure) if !may_be_restarting(failure) => {
            Some(Err(failure.to_error(node)))
        }
        ConnectionState::Disconnected(_) | ConnectionState::Connecting => {
            demand.notify_one();
            None
        }
    }
}

/// A request to the task that maintains a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ControlRequest {
    /// The server has changed since the connection was set up, and must be checked again.
    SetUp,
    /// The server's replies make no sense, so the connection must be closed.
    Close,
}

/// Delivers requests to the task that maintains a connection. Pending requests of the same kind are
/// coalesced.
#[derive(Debug, Default)]
pub(crate) struct Control {
    set_up: Notify,
    close: Notify,
}

impl Control {
    pub(crate) fn send(&self, request: ControlRequest) {
        match request {
            ControlRequest::SetUp => self.set_up.notify_one(),
            ControlRequest::Close => self.close.notify_one(),
        }
    }

    /// Waits for the next request.
    pub(crate) async fn next(&self) -> ControlRequest {
        let close = std::pin::pin!(self.close.notified());
        let set_up = std::pin::pin!(self.set_up.notified());

        match select(close, set_up).await {
            Either::Left(_) => ControlRequest::Close,
            Either::Right(_) => ControlRequest::SetUp,
        }
    }
}

/// The error for a request that arrives before the first connection attempt has finished.
pub(crate) fn not_yet() -> Fault {
    Fault::not_applied(NodeErrorKind::Unreachable, "the first attempt is under way")
}

/// Reconnects forever, with backoff. Each call to `connection` runs one connection until it ends,
/// and returns the reason.
pub(crate) async fn keep_connected<S: Send + Sync, F: Future<Output = Fault>>(
    dialer: &Dialer,
    telemetry: &Link,
    state: &Connectivity<S>,
    mut connection: impl FnMut() -> F,
) {
    let env = &*dialer.env;
    let mut failures = 0_u32;
    let mut early_attempts = 0_u32;

    loop {
        let started = env.now();
        let failure = connection().await;
        let ended = env.now();
        let lasted = ended.saturating_since(started);

        telemetry.failed(&failure.to_string());
        let was_connected = state.now().session().is_some();
        let allows_early_attempt = may_be_restarting(&failure);
        state.set(ConnectionState::Disconnected(failure));

        // A slow attempt that failed must not reset the backoff, because the server may be
        // overloaded.
        if was_connected && lasted > MAX_PAUSE + dialer.access.connect_timeout {
            failures = 0;
            early_attempts = 0;
        }

        // Do not count the time spent on a remembered address that the server may have left. That
        // delay is not a sign of overload.
        let waited_for_server = lasted.min(ended.saturating_since(dialer.fallback_failed_at()));

        // The next attempt follows the regular pause, or a shorter one if a caller needs the
        // server.
        let random = env.jitter();
        let early = async {
            if !allows_early_attempt {
                return std::future::pending().await;
            }
            state.demand.notified().await;
            let attempt = if was_connected { Duration::ZERO } else { waited_for_server };
            env.sleep_until(ended.saturating_add(early_pause(early_attempts, attempt, random))).await;
        };
        match within(env, pause(failures, random), early).await {
            Some(()) => early_attempts = early_attempts.saturating_add(1),
            None => failures = failures.saturating_add(1),
        }
    }
}

/// Runs a connection. If it ends with [`Cause::Unmatched`], immediately runs a second one to
/// confirm the result.
pub(crate) async fn confirm_unmatched<F: Future<Output = Fault>>(connection: impl Fn() -> F) -> Fault {
    let failure = connection().await;
    if failure.cause == Cause::Unmatched { connection().await } else { failure }
}

/// Whether a server restart could cause this failure. Early attempts do not help with other
/// failures, such as a wrong password.
fn may_be_restarting(failure: &Fault) -> bool {
    matches!(failure.kind, NodeErrorKind::Unreachable | NodeErrorKind::Disconnected | NodeErrorKind::NotReady)
}

/// The pause before the next early attempt, given how many there have been. The pause is at least
/// `attempt`, the duration of the last attempt, so that clients slow down when the server is
/// overloaded.
fn early_pause(early_attempts: u32, attempt: Duration, random: u64) -> Duration {
    let limit = EARLY_PAUSE_STEP.saturating_mul(early_attempts.saturating_add(1)).min(MAX_EARLY_PAUSE);

    // The fixed half limits the rate of attempts, and the random half spreads the clients.
    let half = limit / 2;
    let pause = half + below(half, random);
    pause.max(attempt)
}

/// The longest pause after this number of consecutive failures.
pub(crate) fn max_pause(failures: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(1 << failures.min(16)).min(MAX_PAUSE)
}

/// The backoff pause after this many consecutive failures. It uses full jitter, so that clients do
/// not all reconnect at once.
pub(crate) fn pause(failures: u32, random: u64) -> Duration {
    below(max_pause(failures), random)
}

/// A random duration from zero up to, but excluding, `limit`.
fn below(limit: Duration, random: u64) -> Duration {
    let nanos = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(random % nanos.max(1))
}

#[cfg(test)]
mod tests;
