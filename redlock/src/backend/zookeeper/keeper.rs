//! Keeps a session open as long as the node lives.

use std::sync::Arc;
use std::time::Duration;

use zookeeper_client::SessionState;

use super::connect::{resolve, until_moved};
use super::opening::open;
use super::session::Session;
use super::state::ZooKeeperState;
use crate::backend::common::failure::Failure;
use crate::backend::common::reconnect::{ConnectionState, keep_connected};
use crate::backend::common::task::{sleep, within};
use crate::node::{Effect, NodeErrorKind};
use crate::telemetry::Link;

/// How long the closing of a session is waited for.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the TLS files are read while a session has no connection.
const RELOAD_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the node is dropped.
pub(super) async fn keep(shared: Arc<ZooKeeperState>) {
    let _closing = CloseOnDrop(Arc::clone(&shared));
    let link = Link::new(&shared.address);
    let timeout = shared.config.access.connect_timeout;
    keep_connected(&*shared.env, timeout, &link, &shared.state, || connect(&shared, &link)).await;
}

/// Closes the session when the node is dropped. Dropping the last handle of a session closes it, which
/// removes all its znodes.
struct CloseOnDrop(Arc<ZooKeeperState>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let states = self.0.state.now().session().map(|session| session.client.state_watcher());
        let dropped = Failure::new(NodeErrorKind::Disconnected, "the node was dropped");
        self.0.state.set(ConnectionState::Disconnected(dropped));
        let Some(mut states) = states else { return };
        // Keep the environment alive until the servers have learnt of the close.
        let env = Arc::clone(&self.0.env);
        self.0.env.spawn(Box::pin(async move {
            let closed = async {
                while !states.state().is_terminated() {
                    states.changed().await;
                }
            };
            within(&*env, CLOSE_TIMEOUT, closed).await;
        }));
    }
}

/// Opens a session and serves it until it has ended; returns why it did.
async fn connect(shared: &ZooKeeperState, link: &Link) -> Failure {
    let addresses = resolve(shared).await;
    let session = match open(shared, &addresses).await {
        Ok(session) => Arc::new(session),
        Err(failure) => return shared.dialer.on_failure(failure.with_effect(Effect::None)),
    };

    shared.dialer.on_accepted();
    shared.leases.note_session(&session.id);
    shared.state.set(ConnectionState::Connected(Arc::clone(&session)));

    // Only `follow` reports the end of the session. In the other cases it still lives, but is of no use.
    let failure = tokio::select! {
        biased;
        reason = follow(shared, link, &session) => return Failure::new(NodeErrorKind::Disconnected, reason),
        deleted = send_heartbeats(shared, &session) => deleted,
        moved = until_moved(shared, addresses) => moved,
    };

    // Closing the session would free its locks at once, while their holders still rely on them.
    let expired = sleep(&*shared.env, session.timeout);
    shared.env.spawn(Box::pin(async move {
        expired.await;
        drop(session);
    }));
    failure
}

/// Reports the state of the connection until the session has ended, and returns why it did.
async fn follow(shared: &ZooKeeperState, link: &Link, session: &Session) -> &'static str {
    let mut states = session.client.state_watcher();
    let mut state = session.client.state();
    // The link is reported as connected while this guard exists.
    let mut up = None;

    loop {
        match state {
            SessionState::Expired => return "the session has ended: it was without a connection for too long",
            SessionState::AuthFailed => return "the server refuses the credentials",
            SessionState::Closed => return "the session was closed",
            SessionState::SyncConnected => {
                if up.is_none() {
                    up = Some(link.up());
                }
                state = states.changed().await;
                continue;
            }
            _ => {}
        }

        if up.is_some() {
            up = None;
            link.failed("the connection broke; another member is tried");
        }

        // The client library reconnects by itself, and may need renewed certificates for that.
        // The earlier certificates stay in use if this fails.
        #[cfg(feature = "_tls")]
        drop(shared.certificates.refresh(&shared.dialer).await);
        state = within(&*shared.env, RELOAD_INTERVAL, states.changed()).await.unwrap_or(state);
    }
}

/// Sends heartbeats, so that there is always a recent one. Completes if the session has lost its marker.
async fn send_heartbeats(shared: &ZooKeeperState, session: &Session) -> Failure {
    loop {
        if session.is_connected() && session.send_heartbeat().await.is_err() {
            return Failure::new(
                NodeErrorKind::Disconnected,
                "the znode of the session was deleted; opening another session",
            );
        }
        sleep(&*shared.env, shared.config.touch_delay / 4).await;
    }
}
