//! Keeps a session open as long as the node lives.
//!
//! When a connection breaks or goes silent, the node opens a new session, so reconnecting works
//! just like starting up. Resuming the old session would leave a gap in its heartbeats, and its
//! address might lead to another ensemble by then.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use zookeeper_client::SessionState;

use super::attempts::until_closed;
use super::failure::LOGIN_REQUIRED;
use super::moves::until_moved;
use super::session::Session;
use super::silence::until_silent;
use super::state::ZooKeeperState;
use super::survey::Survey;
use crate::backend::connection::reconnect::{ConnectionState, keep_connected};
use crate::backend::connection::task::within;
use crate::backend::fault::Fault;
use crate::env::lock;
use crate::node::{Effect, NodeErrorKind};
use crate::telemetry::Link;

/// How long to wait for the session to close after the node is dropped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a shutdown waits for the sessions to close. It is short, because a frozen member delays
/// every shutdown by this much.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(250);

/// The session that a survey has chosen.
struct Chosen<'a> {
    session: Arc<Session>,
    /// The IP addresses that its member's host name resolved to.
    resolved: Vec<SocketAddr>,
    survey: Survey<'a>,
}

/// The reason why the node leaves a session.
enum End {
    /// The session's connection has broken or gone silent.
    Broken(Fault),
    /// The session must not be used again.
    Unusable(Fault),
    /// The client was shut down.
    Idle,
}

/// Runs until the node is dropped.
pub(super) async fn keep(shared: Arc<ZooKeeperState>) {
    let _closing = CloseOnDrop(Arc::clone(&shared));
    let link = Link::new(&shared.address);
    let broken = Mutex::new(None);
    keep_connected(&shared.dialer, &link, &shared.state, || run_session(&shared, &link, &broken)).await;
}

/// Closes the session when the node is dropped. Dropping the last handle of a session closes it,
/// which removes all its znodes.
struct CloseOnDrop(Arc<ZooKeeperState>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let session = self.0.state.now().session().cloned();
        let dropped = Fault::not_applied(NodeErrorKind::Disconnected, "the node was dropped");
        self.0.state.set(ConnectionState::Disconnected(dropped));

        let Some(session) = session else { return };
        session.close_on_drop();
        let closed = until_closed(session.client.state_watcher());

        // Keep the environment alive until the servers have learnt of the close.
        let env = Arc::clone(&self.0.env);
        self.0.env.spawn(Box::pin(async move {
            within(&*env, CLOSE_TIMEOUT, closed).await;
        }));
    }
}

/// Opens a session and maintains it until it fails, then returns the failure. A session whose
/// connection broke is stored in `broken`, as a fallback for the next call.
async fn run_session<'a>(
    shared: &'a ZooKeeperState,
    link: &Link,
    broken: &Mutex<Option<Chosen<'a>>>,
) -> Fault {
    loop {
        let mut chosen = match open(shared, broken).boxed().await {
            Ok(chosen) => chosen,
            Err(failure) => return shared.dialer.on_failure(failure.with_effect(Effect::None)),
        };

        shared.dialer.on_accepted();
        let _up = link.up();
        shared.state.set(ConnectionState::Connected(Arc::clone(&chosen.session)));

        let end = serve(shared, &mut chosen).boxed().await;
        chosen.session.interrupt();
        match end {
            End::Broken(failure) => {
                *lock(broken) = Some(chosen);
                return failure;
            }
            End::Unusable(failure) => return failure,
            End::Idle => chosen.session.forget_locks(),
        }

        // After a shutdown, do not reconnect until the next request, which waits for the new
        // session just as at startup.
        shared.state.set(ConnectionState::Connecting);
        drop(chosen);
        let _ = shared.needs_session.subscribe().wait_for(|&is_needed| is_needed).await;
    }
}

/// Closes the session unless it holds a lock. Waits briefly until it has closed, along with any
/// candidate sessions that a survey did not choose.
pub(super) async fn close_if_idle(shared: &ZooKeeperState) {
    if !shared.leases.is_empty() || shared.state.now().session().is_none() {
        return;
    }

    shared.needs_session.send_replace(false);
    within(&*shared.env, SHUTDOWN_TIMEOUT, shared.attempts.until_all_closed()).await;
}

/// Completes once a shutdown has been requested, and the session has no locks or running requests.
async fn until_idle(shared: &ZooKeeperState, session: &Session) -> End {
    let mut needs_session = shared.needs_session.subscribe();

    // The sender lives in `shared`, so waiting cannot fail.
    loop {
        let _ = needs_session.changed().await;
        session.until_requests_end().await;
        if !*needs_session.borrow() && shared.leases.is_empty() {
            return End::Idle;
        }
    }
}

/// Opens a new session. If no member grants one, falls back to the broken session, provided that it
/// responds again.
///
/// The client library reconnects the broken session by itself, which may have used up the last
/// connection that `maxClientCnxns` allows.
async fn open<'a>(
    shared: &'a ZooKeeperState,
    broken: &Mutex<Option<Chosen<'a>>>,
) -> Result<Chosen<'a>, Fault> {
    lock(broken).take_if(|old| has_heartbeat_gap(shared, &old.session));

    // Ping the old session now. That takes fewer round trips than a failing survey, so any reply
    // should have arrived by the time the survey fails.
    let old = lock(broken).as_ref().map(|old| Arc::clone(&old.session)).filter(|old| old.is_connected());
    let ping = old.as_ref().map(|old| old.client.check_stat(&old.marker));

    let mut survey = Survey::start(shared).await?;
    let result = survey.choose().await;
    if !survey.replying().is_empty() {
        // Discard the old session, because the survey may have fenced it off or found that it
        // belongs to the wrong ensemble.
        *lock(broken) = None;
    }

    match result {
        Ok((session, resolved)) => {
            shared.leases.note_session(&session.id);
            Ok(Chosen { session: Arc::new(session), resolved, survey })
        }
        Err(failure) => match ping.and_then(futures::FutureExt::now_or_never) {
            Some(Ok(_)) => lock(broken).take().ok_or(failure),
            Some(Err(_)) | None => Err(failure),
        },
    }
}

async fn serve(shared: &ZooKeeperState, chosen: &mut Chosen<'_>) -> End {
    let Chosen { session, resolved, survey } = chosen;
    tokio::select! {
        biased;
        end = until_disconnected(session) => end,
        end = until_idle(shared, session) => end,
        contradicted = survey.until_contradicted(session.member) => End::Unusable(contradicted),
        failure = send_heartbeats(shared, session) => End::Unusable(failure),
        silent = until_silent(shared, session, resolved) => End::Broken(silent),
        moved = until_moved(shared, session, resolved) => End::Unusable(moved),
    }
}

async fn until_disconnected(session: &Session) -> End {
    // Treat any state change as a disconnect, because the client library may already have
    // reconnected by the time this task runs.
    let mut states = session.client.state_watcher();
    let state = match states.state() {
        SessionState::SyncConnected => states.changed().await,
        state => state,
    };

    let reason = match state {
        SessionState::Expired => "the session has ended: it was disconnected for too long",
        SessionState::AuthFailed => LOGIN_REQUIRED,
        SessionState::Closed => "the session was closed",
        _ => {
            let reason = "the connection broke; trying another member";
            return End::Broken(Fault::not_applied(NodeErrorKind::Unreachable, reason));
        }
    };
    End::Unusable(Fault::not_applied(NodeErrorKind::Disconnected, reason))
}

/// Sends heartbeats regularly. Completes if the session can no longer grant locks and must be
/// replaced.
async fn send_heartbeats(shared: &ZooKeeperState, session: &Session) -> Fault {
    let reason = loop {
        if has_heartbeat_gap(shared, session) {
            break "this process or the server has paused for too long";
        }

        let next = shared.env.now().saturating_add(shared.config.touch_delay / 4);
        if session.send_heartbeat().await.is_err() {
            break "the znode of the session was deleted";
        }
        shared.env.sleep_until(next).await;
    };
    Fault::not_applied(NodeErrorKind::Disconnected, format!("{reason}; opening another session"))
}

fn has_heartbeat_gap(shared: &ZooKeeperState, session: &Session) -> bool {
    let max_ttl = session.timeout.saturating_sub(shared.config.overhead()).min(shared.config.longest_ttl);

    // If the session timeout is too short for any lock, a new session would not help.
    !max_ttl.is_zero() && session.has_heartbeat_gap(max_ttl)
}
