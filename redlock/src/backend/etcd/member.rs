//! The connection to one member of the ensemble. It is opened on demand, with backoff after
//! failures.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::channel::Sockets;
use super::failure::{Failure, Result};
use super::session::{Session, Transport};
use crate::backend::connection::reconnect::max_pause;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::Env;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// How soon an unreachable or disconnected member may be retried despite its backoff, if all other
/// members are in backoff too.
const EARLY_PAUSE: Duration = Duration::from_millis(200);

/// One member's address and connection state.
pub(super) struct Member {
    pub(super) address: String,
    pub(super) server: Endpoint,
    pub(super) transport: Arc<Transport>,
    /// Signals that the member's host name resolves to a new address, so open streams must end.
    pub(super) moved: Notify,
    env: Arc<dyn Env>,
    state: watch::Sender<MemberState>,
}

#[derive(Clone)]
struct MemberState {
    connection: Connection,
    /// The latest failure, or `None` if the member has served a request since.
    latest: Option<Failure>,
    failed_at: Instant,
    /// The number of consecutive failures, which determines `backoff_until`.
    failures: u32,
    backoff_until: Instant,
}

#[derive(Clone)]
enum Connection {
    /// Nobody has used the member yet, or it has failed.
    Idle,
    /// A background task is connecting and logging in.
    Connecting,
    /// The session, and the time of its login. The session reconnects automatically.
    Ready(Arc<Session>, Instant),
}

impl Member {
    pub(super) fn new(server: Endpoint, transport: &Arc<Transport>) -> Arc<Self> {
        let never = Instant::from_nanos(0);
        let state = MemberState {
            connection: Connection::Idle,
            latest: None,
            failed_at: never,
            failures: 0,
            backoff_until: never,
        };
        Arc::new(Self {
            address: server.to_string(),
            server,
            transport: Arc::clone(transport),
            moved: Notify::new(),
            env: Arc::clone(&transport.dialer.env),
            state: watch::Sender::new(state),
        })
    }

    /// Whether the member failed recently, and should not be tried yet.
    pub(super) fn is_in_backoff(&self) -> bool {
        self.env.now() < self.state.borrow().backoff_until
    }

    /// The latest failure, if the member has not served since.
    pub(super) fn latest_failure(&self) -> Option<Failure> {
        self.state.borrow().latest.clone()
    }

    /// Whether the latest failure was an error reply from the member, rather than a connection
    /// problem.
    pub(super) fn has_replied(&self) -> bool {
        let latest = &self.state.borrow().latest;
        latest.as_ref().is_some_and(|failure| {
            matches!(failure.fault.kind, NodeErrorKind::NotReady | NodeErrorKind::Overloaded)
        })
    }

    /// Whether the member was unreachable or disconnected, and that was long enough ago for it or
    /// its gateway to have restarted.
    pub(super) fn may_have_returned(&self) -> bool {
        let state = self.state.borrow();
        let Some(failure) = &state.latest else { return false };

        let was_away = matches!(failure.fault.kind, NodeErrorKind::Unreachable | NodeErrorKind::Disconnected);
        was_away && self.env.now() >= state.failed_at.saturating_add(EARLY_PAUSE)
    }

    /// The session, if it has logged in.
    pub(super) fn ready_session(&self) -> Option<Arc<Session>> {
        match &self.state.borrow().connection {
            Connection::Ready(session, _) => Some(Arc::clone(session)),
            Connection::Idle | Connection::Connecting => None,
        }
    }

    /// Returns the session, connecting and logging in first if necessary. The attempt continues
    /// even if the caller stops waiting, because some requests time out sooner than a login
    /// completes.
    pub(super) async fn session(self: &Arc<Self>) -> Result<Arc<Session>> {
        self.connect_if(|connection| matches!(connection, Connection::Idle));
        let mut state = self.state.subscribe();
        // This cannot fail, because `self` owns the sender.
        let known = state.wait_for(|state| !matches!(state.connection, Connection::Connecting)).await;
        match known.map(|state| state.clone()) {
            Ok(MemberState { connection: Connection::Ready(session, _), .. }) => Ok(session),
            Ok(MemberState { latest: Some(failure), .. }) => Err(failure),
            _ => Err(Failure::unreachable(NodeErrorKind::Unreachable, "not connected")),
        }
    }

    /// Confirms the session's IP address with DNS if it is a cached one that another ensemble may
    /// have taken over.
    pub(super) async fn confirm_address(&self, session: &Session) -> Result<()> {
        let dialer = &self.transport.dialer;
        let Some(socket) = session.socket() else { return Ok(()) };
        if !dialer.is_distrusted(&self.server, socket.peer) {
            return Ok(());
        }

        let confirmed = Box::pin(dialer.confirm(&self.server, &[socket.peer])).await;
        confirmed.map_err(|failure| Failure::unreachable(failure.kind, failure.to_string()).harmless())
    }

    /// Logs in again, unless that was done after `since`.
    pub(super) fn log_in_again(self: &Arc<Self>, since: Instant) {
        self.connect_if(|connection| matches!(connection, Connection::Ready(_, at) if *at <= since));
    }

    /// Starts connecting if `is_due` returns true. The check and the state change are atomic, so
    /// concurrent callers start only one attempt.
    fn connect_if(self: &Arc<Self>, is_due: impl Fn(&Connection) -> bool) {
        let is_begun = self.state.send_if_modified(|state| {
            if !is_due(&state.connection) {
                return false;
            }

            state.connection = Connection::Connecting;
            true
        });

        if is_begun {
            self.env.spawn(Box::pin(Arc::clone(self).connect_and_follow()));
        }
    }

    /// Connects, and reconnects whenever the host name resolves to a new address. The old session
    /// stays in use until the new attempt has finished, so requests are not interrupted if the same
    /// member merely has another address.
    async fn connect_and_follow(self: Arc<Self>) {
        let mut sockets = self.connect().await;
        let dialer = Arc::clone(&self.transport.dialer);
        let server = self.server.clone();

        // This task must not keep the member alive.
        let member = Arc::downgrade(&self);
        drop(self);

        while let Some(current) = &mut sockets {
            let known = current.borrow_and_update().iter().map(|socket| socket.peer).collect();
            tokio::select! {
                biased;
                changed = current.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                _ = dialer.until_moved(&server, known, |_| async { Ok(false) }) => {}
            }
            let Some(member) = Weak::upgrade(&member) else { return };
            sockets = member.connect().await;
            member.moved.notify_waiters();
        }
    }

    async fn connect(&self) -> Option<Sockets> {
        match Box::pin(Session::open(&self.transport, &self.server)).await {
            Ok(session) => {
                self.transport.dialer.on_accepted();
                let sockets = session.sockets.clone();
                let ready = Connection::Ready(session, self.env.now());
                self.state.send_modify(|state| state.connection = ready);
                Some(sockets)
            }
            Err(failure) => {
                self.failed(&failure.harmless());
                self.state.send_modify(|state| state.connection = Connection::Idle);
                None
            }
        }
    }

    /// Records a reply from the member, which ends its backoff.
    pub(super) fn record_reply(&self) {
        self.transport.record_reply();
        self.state.send_if_modified(|state| {
            let changed = state.failures > 0;
            state.failures = 0;
            state.backoff_until = Instant::from_nanos(0);

            // Keep a login failure until a connection is ready, because other callers may still
            // need it.
            if matches!(state.connection, Connection::Ready(..)) {
                state.latest = None;
            }
            changed
        });
    }

    /// Records that the member is unreachable or cannot serve, and starts its backoff.
    pub(super) fn failed(&self, failure: &Failure) {
        let now = self.env.now();
        let random = self.env.jitter() % 1_000;
        self.state.send_modify(|state| {
            // Concurrent requests that fail together increase the backoff only once.
            if now >= state.backoff_until {
                let pause = max_pause(state.failures);
                state.failures = state.failures.saturating_add(1);
                // Randomise the pause to between 50 and 100 %, so that clients do not all retry at
                // once.
                let pause = pause / 2 + pause.mul_f64(random as f64 / 2_000.0);
                state.backoff_until = now.saturating_add(pause);
            }
            if failure.log_in_again && matches!(state.connection, Connection::Ready(..)) {
                state.connection = Connection::Idle;
            }
            state.latest = Some(failure.clone());
            state.failed_at = now;
        });
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member").field("address", &self.address).finish_non_exhaustive()
    }
}
