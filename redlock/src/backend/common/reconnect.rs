//! Keeps a connection to a server: opens it, publishes its state, and opens it again after growing pauses.
//!
//! A caller that needs the server shortens the pause. Otherwise a rolling restart would stop the next server before
//! clients have noticed that the previous one is back.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use tokio::sync::{Notify, watch};

use super::dial::Dialer;
use super::failure::Failure;
use super::task::within;
use crate::node::{Cause, NodeError, NodeErrorKind, NodeFuture};
use crate::telemetry::Link;

/// The longest pause before the first new attempt. It doubles with each failure.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The doubling of the pause ends here.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The pause before an early attempt grows by this much with each of them.
const EARLY_PAUSE_STEP: Duration = Duration::from_millis(20);
/// The growth of the pause before an early attempt ends here.
const MAX_EARLY_PAUSE: Duration = Duration::from_millis(400);

/// Whether a server can be used.
#[derive(Debug)]
pub(crate) enum ConnectionState<S> {
    /// The first attempt is under way.
    Connecting,
    /// The connection is set up, with this session.
    Connected(Arc<S>),
    /// The last attempt failed, or the connection ended. Further attempts follow.
    Disconnected(Failure),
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
    /// Requests for an early attempt. Several count as one.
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

    /// Records that the server has accepted a TCP connection. Callers then wait for the set-up, instead of taking
    /// an earlier refusal for current.
    pub(crate) fn on_opened(&self) {
        self.state.send_if_modified(|state| {
            let is_outdated =
                matches!(state, ConnectionState::Disconnected(failure) if failure.cause.has_refusal());
            if is_outdated {
                let detail = "the server has returned, and the connection is being set up";
                *state = ConnectionState::Disconnected(Failure::new(NodeErrorKind::Unreachable, detail));
            }
            is_outdated
        });
    }

    /// Waits for a state for which `is_wanted` holds. It returns the session of that state, or why there is none.
    pub(crate) async fn wait_for(
        &self,
        is_wanted: impl FnMut(&ConnectionState<S>) -> bool,
    ) -> Result<Arc<S>, Failure> {
        match self.state.subscribe().wait_for(is_wanted).await.as_deref() {
            Ok(ConnectionState::Connected(session)) => Ok(Arc::clone(session)),
            Ok(ConnectionState::Disconnected(failure)) => Err(failure.clone()),
            // The sender lives in `self`, so that waiting cannot fail.
            Ok(ConnectionState::Connecting) | Err(_) => Err(not_yet()),
        }
    }

    /// Returns the session, or the failure. Waits only for the first attempt to connect.
    pub(crate) async fn first(&self) -> Result<Arc<S>, Failure> {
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

    /// Waits until `is_changed` holds for a later session than `old`. `refresh` requests the next one.
    pub(crate) async fn refresh(&self, old: &Arc<S>, refresh: impl Fn(), is_changed: impl Fn(&S) -> bool) {
        let mut seen = Arc::clone(old);
        // A refresh that was under way may have read the server before it was changed.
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

/// Requests an early attempt to connect, and returns `None`. If none is needed or none can help, returns the
/// result of the reconnect instead.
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

/// A request to the task that keeps a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ControlRequest {
    /// The server has changed since the connection was set up, and must be checked again.
    SetUp,
    /// Close the connection: its replies make no sense.
    Close,
}

/// Takes requests to the task that keeps a connection. Several of one kind count as one.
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

/// The failure of a request that came before the first attempt to connect had ended.
pub(crate) fn not_yet() -> Failure {
    Failure::new(NodeErrorKind::Unreachable, "the first attempt is under way")
}

/// Opens one connection after the other. `connection` lasts as long as one of them, and returns why it ended.
pub(crate) async fn keep_connected<S: Send + Sync, F: Future<Output = Failure>>(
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

        telemetry.failed(&failure.detail);
        let was_connected = state.now().session().is_some();
        let allows_early_attempt = may_be_restarting(&failure);
        state.set(ConnectionState::Disconnected(failure));

        // A slow attempt that failed must not reset the backoff, because the server may be overloaded.
        if was_connected && lasted > MAX_PAUSE + dialer.access.connect_timeout {
            failures = 0;
            early_attempts = 0;
        }

        // The wait at an address that the server may have left is no sign of an overload.
        let waited_for_server = lasted.min(ended.saturating_since(dialer.fallback_failed_at()));

        // The next attempt follows the regular pause, or a shorter one if a caller needs the server.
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

/// Runs a connection, and a second one at once if the first has ended with [`Cause::Unmatched`].
pub(crate) async fn confirm_unmatched<F: Future<Output = Failure>>(connection: impl Fn() -> F) -> Failure {
    let failure = connection().await;
    if failure.cause == Cause::Unmatched { connection().await } else { failure }
}

/// Whether a restart of the server causes such a failure. An early attempt does not help against a wrong password.
fn may_be_restarting(failure: &Failure) -> bool {
    matches!(failure.kind, NodeErrorKind::Unreachable | NodeErrorKind::Disconnected | NodeErrorKind::NotReady)
}

/// The pause before an early attempt, after so many of them. It is no shorter than the last `attempt`, so clients
/// slow down with an overloaded server.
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

/// A pause after this many failures in a row. It is drawn from zero up, so that not all clients come back
/// together.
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
