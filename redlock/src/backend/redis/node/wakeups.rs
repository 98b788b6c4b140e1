//! Wake-ups: the server reports which keys have changed (client-side caching, `CLIENT TRACKING`).
//!
//! This needs a separate connection: the server reports changes to every key that a connection has
//! read, and the scripts on the main connection read keys all the time. A key is watched by reading
//! its `PTTL`, which both shows whether the lock is free and subscribes to the key's next change.
//! The read goes through `echo.lua`, so that each reply has a call id.
//!
//! The connection is opened for the first waiter, and closed when nobody has waited for 10 s.
//! While it opens, watches [poll](early_reads).

mod early_reads;
mod key_watch;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use fred::interfaces::TrackingInterface;
use fred::types::RespVersion;
use fred::types::client::Invalidation;
use futures::future::{Either, select};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, Semaphore, watch};

use crate::backend::connection::reconnect::{ConnectionState, not_yet, pause};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::closed_early;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection::Connection;
use crate::backend::redis::transport::fred_client::{Client, ClientGuard};
use crate::backend::redis::transport::login;
use crate::backend::watchers::Watchers;
use crate::env::lock;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind, NodeFuture, Watch};
use crate::telemetry;
use key_watch::{KeyState, KeyWatch};

/// The connection is closed this long after the last waiter has left.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait before retrying a server that refuses notifications. Jitter can double it. The
/// pause is long because connecting and logging in cost as much as hundreds of rounds: with the
/// normal reconnect backoff, fifty processes had no time left for locks.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// The state of a key that completes a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    /// The key is missing. After a change notification the key is read again, because the change
    /// may have been a renewal.
    Gone,
    /// The key is missing or has changed. This saves a round trip after a release.
    GoneOrChanged,
    /// The key exists. It is only read once, because this waiter periodically retries on the nodes
    /// anyway.
    Set,
}

/// A node's watches and their shared connection. Dropping this closes the connection.
pub(crate) struct Wakeups(Arc<WakeupConnection>);

struct WakeupConnection {
    node_state: Arc<NodeState>,
    state: watch::Sender<WakeupState>,
    watchers: Arc<Watchers<Vec<u8>, ()>>,
    /// The number of watches that are using the connection or waiting for it.
    users: AtomicUsize,
    /// When a watch last stopped using the connection.
    last_use: Mutex<Instant>,
    /// Limits the watches that poll while the connection opens.
    polling_watches: Semaphore,
    /// Whether a refusal was logged since the server last accepted tracking.
    is_refusal_logged: AtomicBool,
    stop: Notify,
}

/// The state of the wake-up connection.
enum WakeupState {
    /// There is no connection, for the reason `why`, and none is opened before `again_at`. If the
    /// server refused notifications, `refused` is the node's main connection at that time. The wait
    /// ends early once that connection is replaced, because the user may have gained the
    /// permission, or the server may be a different one.
    Down { why: Fault, again_at: Instant, failures: u32, refused: Option<Weak<Connection>> },
    /// An attempt to connect is under way, after this many failed ones.
    Opening { failures: u32 },
    /// The server sends change notifications.
    Up(Arc<Client>),
}

impl WakeupState {
    /// The state while there is no waiter.
    fn unused() -> Self {
        Self::Down { why: nobody_waits(), again_at: Instant::from_nanos(0), failures: 0, refused: None }
    }
}

impl Wakeups {
    /// Creates the state without connecting yet.
    pub(crate) fn new(node_state: &Arc<NodeState>) -> Self {
        Self(Arc::new(WakeupConnection {
            node_state: Arc::clone(node_state),
            state: watch::Sender::new(WakeupState::unused()),
            watchers: Arc::default(),
            users: AtomicUsize::new(0),
            last_use: Mutex::default(),
            polling_watches: Semaphore::new(early_reads::MAX_POLLING_WATCHES),
            is_refusal_logged: AtomicBool::new(false),
            stop: Notify::new(),
        }))
    }

    /// [`Node::watch`](crate::node::Node::watch) for a key.
    pub(crate) fn watch(&self, node: &Arc<str>, key: Vec<u8>, until: Until) -> NodeFuture<Watch> {
        let wakeups = Arc::clone(&self.0);
        let node = Arc::clone(node);

        Box::pin(async move {
            // The order matters: the first branch starts opening the connection, and the second
            // only polls while it is opening.
            tokio::select! {
                biased;
                watch = wakeups.track(node, &key, until) => watch,
                () = wakeups.poll_while_opening(&key, until) => Ok(completed()),
            }
        })
    }
}

/// Returns a watch that is already complete, for a blocker that is already gone.
pub(super) fn completed() -> Watch {
    Box::pin(std::future::ready(Ok(())))
}

/// Completes when the key reaches the state `until`. `seen` is the result of its first read.
async fn wait_until(until: Until, mut key_watch: KeyWatch, mut seen: KeyState) -> Result<(), NodeError> {
    if until == Until::Set {
        if seen == KeyState::Free {
            key_watch.notified().await;
        }
        return Ok(());
    }

    while let KeyState::Held(expires_in) = seen {
        let was_notified = key_watch.changed(expires_in).await;
        if was_notified && until == Until::GoneOrChanged {
            return Ok(());
        }

        seen = key_watch.read_again().await?;
    }
    Ok(())
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        self.0.stop.notify_one();
    }
}

/// Counts as a user of the connection until it is dropped.
struct User(Arc<WakeupConnection>);

impl User {
    fn new(wakeups: &Arc<WakeupConnection>) -> Self {
        wakeups.users.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(wakeups))
    }
}

impl Drop for User {
    fn drop(&mut self) {
        *lock(&self.0.last_use) = self.0.node_state.env.now();
        self.0.users.fetch_sub(1, Ordering::SeqCst);
    }
}

impl WakeupConnection {
    /// Sets up a watch that relies on notifications.
    async fn track(self: &Arc<Self>, node: Arc<str>, key: &[u8], until: Until) -> Result<Watch, NodeError> {
        let user = User::new(self);
        let connection = self.connection().await.map_err(|why| watch_error(&node, &why))?;

        // The watch is active once the key has been read.
        let mut key_watch = KeyWatch::new(node, key.to_vec(), connection, user);
        let seen = key_watch.read().await?;
        Ok(Box::pin(wait_until(until, key_watch, seen)))
    }

    /// Returns the connection, and opens it if needed. If an attempt has just failed, returns the
    /// reason.
    async fn connection(self: &Arc<Self>) -> Result<Arc<Client>, Fault> {
        let mut state = self.state.subscribe();
        let now = self.node_state.env.now();

        let must_open = self.state.send_if_modified(|state| self.begin_opening(state, now));
        if must_open {
            self.node_state.env.spawn(Box::pin(Arc::clone(self).run()));
        }

        match state.wait_for(|state| !matches!(state, WakeupState::Opening { .. })).await.as_deref() {
            Ok(WakeupState::Up(client)) => Ok(Arc::clone(client)),
            Ok(WakeupState::Down { why, .. }) => Err(why.clone()),
            // Unreachable: `wait_for` skips `Opening`, and `self` keeps the sender alive.
            Ok(WakeupState::Opening { .. }) | Err(_) => Err(nobody_waits()),
        }
    }

    /// Changes the state to `Opening` if an attempt is due. Returns whether it did.
    fn begin_opening(&self, state: &mut WakeupState, now: Instant) -> bool {
        let WakeupState::Down { again_at, failures, refused, .. } = state else { return false };

        if now < *again_at {
            let is_refusal_outdated = refused.as_ref().is_some_and(|votes| !self.is_used(votes));
            if !is_refusal_outdated {
                return false;
            }
        }

        *state = WakeupState::Opening { failures: *failures };
        true
    }

    /// Whether this is still the node's connection for votes. Also true while the node is not
    /// connected.
    fn is_used(&self, connection: &Weak<Connection>) -> bool {
        let ConnectionState::Connected(session) = &*self.node_state.connectivity.now() else { return true };
        std::ptr::eq(connection.as_ptr(), Arc::as_ptr(&session.connection))
    }

    /// Opens the connection and keeps it as long as it is needed.
    async fn run(self: Arc<Self>) {
        match self.vote_connection() {
            Err(why) => self.on_failure(why, None),
            Ok((config, votes)) => {
                let listening = std::pin::pin!(self.connect_and_listen(&config, &votes));
                match select(std::pin::pin!(self.stop.notified()), listening).await {
                    Either::Left(_) => return self.close(),
                    Either::Right((Some(why), _)) => self.on_failure(why, Some(Arc::downgrade(&votes))),
                    Either::Right((None, _)) => {}
                }
            }
        }

        // Wake the waiters, so that they find the connection closed and stop relying on
        // notifications.
        self.watchers.notify_all(());
    }

    /// The connection for votes, and the configuration of its server. Wake-ups must come from the
    /// same server.
    fn vote_connection(&self) -> Result<(RedisConfig, Arc<Connection>), Fault> {
        match &*self.node_state.connectivity.now() {
            ConnectionState::Connected(session) => {
                Ok((session.config.clone(), Arc::clone(&session.connection)))
            }
            ConnectionState::Disconnected(failure) => Err(failure.clone()),
            ConnectionState::Connecting => Err(not_yet()),
        }
    }

    /// Logs a failure, and delays the next attempt. `votes` is the node's main connection at the
    /// time of the attempt, if it had one.
    fn on_failure(&self, why: Fault, votes: Option<Weak<Connection>>) {
        let address = self.node_state.config.address();
        telemetry::events::wakeups_unavailable(&address, &why.to_string());
        if why == Fault::reply_mismatch() {
            telemetry::events::wakeups_mismatched(&address, &why.to_string());
        }

        if votes.is_none() || !is_refusal(why.kind) {
            return self.pause(why, None);
        }

        let was_logged = self.is_refusal_logged.swap(true, Ordering::Relaxed);
        if !was_logged {
            telemetry::events::wakeups_refused(&address, &why.to_string());
        }
        self.pause(why, votes);
    }

    /// Ends all watches and rejects new ones. Called when the node is dropped.
    fn close(&self) {
        let why = Fault::not_applied(NodeErrorKind::Unreachable, "the node was dropped");
        let again_at = Instant::from_nanos(u64::MAX);
        self.state.send_replace(WakeupState::Down { why, again_at, failures: 0, refused: None });
        self.watchers.notify_all(());
    }

    /// Records a failure, and delays the next attempt to connect.
    fn pause(&self, why: Fault, refused: Option<Weak<Connection>>) {
        let env = &*self.node_state.env;
        let random = env.jitter();
        self.state.send_modify(|state| {
            let failures = match state {
                WakeupState::Opening { failures } | WakeupState::Down { failures, .. } => *failures,
                WakeupState::Up(_) => 0,
            };
            let pause = match &refused {
                Some(_) => REFUSAL_PAUSE
                    .saturating_add(Duration::from_nanos(random % REFUSAL_PAUSE.as_nanos() as u64)),
                None => pause(failures, random),
            };
            let again_at = env.now().saturating_add(pause);
            *state = WakeupState::Down { why, again_at, failures: failures.saturating_add(1), refused };
        });
    }

    /// Connects, and passes notifications on until the connection ends. Returns why it ended, or
    /// `None` if nobody has waited for a while.
    async fn connect_and_listen(&self, config: &RedisConfig, votes: &Connection) -> Option<Fault> {
        let NodeState { dialer, config: node_config, .. } = &*self.node_state;
        let mut guard = match ClientGuard::connect(config, dialer, &votes.peer, RespVersion::RESP3).await {
            Ok(guard) => guard,
            Err(failure) => return Some(acl::with_rule(failure, node_config)),
        };
        let client = Arc::clone(&guard.client);
        let invalidations = client.fred.invalidation_rx();

        if let Err(failure) = dialer.timed("CLIENT TRACKING", enable_tracking(&client, config)).await {
            let failure = acl::with_rule(failure, node_config);
            client.close(failure.clone());
            return Some(failure);
        }
        self.is_refusal_logged.store(false, Ordering::Relaxed);
        self.state.send_replace(WakeupState::Up(Arc::clone(&client)));

        let auth = |arguments| client.command("AUTH", arguments);
        let logins = login::stay_logged_in(dialer, config, guard.valid_for, auth);
        let ended = tokio::select! {
            biased;
            ended = self.listen(&mut guard, invalidations) => ended,
            // The node may reconnect to a different server, so end this connection too.
            why = votes.ended() => {
                let failure = Fault::not_applied(NodeErrorKind::Unreachable, why.to_string());
                Some(failure.about("the main connection has ended"))
            }
            never = logins => never,
        };

        // Close the connection before its state changes, so that no request is left waiting on it.
        client.close(ended.clone().unwrap_or_else(nobody_waits));
        ended
    }

    /// Forwards invalidation messages to the watchers.
    async fn listen(
        &self,
        guard: &mut ClientGuard,
        mut invalidations: Receiver<Invalidation>,
    ) -> Option<Fault> {
        let client = Arc::clone(&guard.client);
        let mut idle = Box::pin(self.idle());

        loop {
            tokio::select! {
                biased;
                invalidation = invalidations.recv() => match invalidation {
                    Ok(invalidation) => {
                        invalidation.keys.iter().for_each(|key| self.watchers.notify(key.as_bytes(), ()));
                    }
                    Err(RecvError::Lagged(_)) => self.watchers.notify_all(()),
                    Err(RecvError::Closed) => return Some(closed_early("the notification client has stopped")),
                },
                () = guard.broken() => {
                    let why = "the server closed the connection";
                    return Some(Fault::not_applied(NodeErrorKind::Unreachable, why));
                }
                _ = client.control.next() => {
                    // After a reply mismatch, the client is already closed and has a more precise
                    // reason.
                    if let Some(why) = client.end() {
                        return Some(why.clone());
                    }
                    return Some(Fault::not_applied(NodeErrorKind::Unreachable, "the server does not answer"));
                }
                () = &mut idle => return None,
            }
        }
    }

    /// Completes once there have been no waiters for a while, after marking the connection as down.
    async fn idle(&self) {
        let env = &self.node_state.env;
        loop {
            env.sleep_until(self.idle_at()).await;

            let now = env.now();
            let is_closed = self.state.send_if_modified(|state| self.close_if_idle(state, now));
            if is_closed {
                return;
            }
        }
    }

    /// The earliest time at which the connection can have been unused for [`IDLE_TIMEOUT`].
    fn idle_at(&self) -> Instant {
        let is_used = self.users.load(Ordering::SeqCst) > 0;
        let last_use = if is_used { self.node_state.env.now() } else { *lock(&self.last_use) };
        last_use.saturating_add(IDLE_TIMEOUT)
    }

    fn close_if_idle(&self, state: &mut WakeupState, now: Instant) -> bool {
        // A new waiter increments `users` before it reads the state, so this check cannot miss one.
        if now < self.idle_at() {
            return false;
        }

        *state = WakeupState::unused();
        true
    }
}

/// Whether the error means that the server will keep refusing notifications, rather than being down
/// or not ready yet.
fn is_refusal(kind: NodeErrorKind) -> bool {
    matches!(kind, NodeErrorKind::Denied | NodeErrorKind::Unsupported | NodeErrorKind::Protocol)
}

fn nobody_waits() -> Fault {
    Fault::not_applied(NodeErrorKind::Unreachable, "nobody has waited for this node")
}

fn watch_error(node: &Arc<str>, why: &Fault) -> NodeError {
    let detail = format!("cannot tell when a lock becomes free: {}", why);
    NodeError::not_applied(node, why.kind, detail).with_cause(why.cause)
}

#[test]
fn watch_error_keeps_its_cause() {
    use crate::node::Cause;

    let failure = Fault::not_applied(NodeErrorKind::Unreachable, "connection refused, no route to host");
    let error = watch_error(&"node".into(), &failure.with_cause(Cause::MemberRefused));
    assert_eq!(error.cause, Cause::MemberRefused);
}

async fn enable_tracking(client: &Client, config: &RedisConfig) -> Result<(), Fault> {
    if config.database() != 0 {
        client.command("SELECT", vec![i64::from(config.database()).into()]).await?;
    }

    client.command("CLIENT", vec!["TRACKING".into(), "ON".into()]).await?;
    Ok(())
}
