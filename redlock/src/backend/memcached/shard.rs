//! One server and what is known of it: its connection, its clock, its marker, and its pending
//! requests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::clock::{MAX_END, Process, ServerClock};
use super::codec::{Pipeline, Response};
use super::config::MemcachedConfig;
use super::connection::{Connection, Exchange, Outcome};
use super::ends::Ends;
use super::eviction;
use super::pending::Pending;
use super::version::Quirks;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::reconnect::{ConnectionState, Connectivity, ControlRequest};
use crate::backend::connection::silence::Ttls;
use crate::backend::marker::marker_text::MarkerState;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::{Env, MutexGuard, lock};
use crate::id::{Incarnation, Ttl};
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};
use crate::protections::Protections;
use crate::protocol::safety::balancer::Sightings;
use crate::telemetry;

/// The longest TTL, 30 days. memcached interprets a longer relative TTL as a date in 1970, so
/// clients that send relative TTLs could not use it.
pub(super) const MAX_TTL: Duration = Duration::from_secs(super::clock::MAX_RELATIVE_END);

/// One server.
pub(super) struct Shard {
    /// The node's address.
    pub(super) node: Arc<str>,
    pub(super) server: Endpoint,
    pub(super) config: Arc<MemcachedConfig>,
    pub(super) dialer: Arc<Dialer>,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    clock: Mutex<ServerClock>,
    pub(super) state: Connectivity<Session>,
    pub(super) telemetry: telemetry::Link,
    pub(super) ttls: Ttls,
    connections: AtomicU64,
    pending: Mutex<Pending>,
    ends: Mutex<Ends>,
    sightings: Mutex<Sightings<Process>>,
}

/// The server's marker as it was last read, together with its raw bytes if the item exists.
pub(super) type Marker = MarkerState<Option<Vec<u8>>>;

/// A connection to a server that has been validated.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    /// The number of the underlying connection. Reading the marker again creates a new session with
    /// the same number.
    pub(super) number: u64,
    pub(super) process: Process,
    /// Identifies the process. It includes the address, because servers in containers can have the
    /// same pid and start time.
    pub(super) process_at_address: Incarnation,
    pub(super) version: String,
    pub(super) quirks: Quirks,
    /// Whether an acquire must check that the server has evicted nothing.
    pub(super) checks_evictions: bool,
    /// The server's random id. It exists only if the restart guard is used.
    pub(super) id: Option<String>,
    pub(super) marker: Marker,
}

impl Session {
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.incarnation(|| Some(self.process_at_address))
    }

    /// The minimum for fencing counters, or 0 if the marker has none.
    pub(super) fn floor(&self) -> u64 {
        self.marker.marker().and_then(|marker| marker.floor).unwrap_or(0)
    }
}

impl Shard {
    pub(super) fn new(
        node: &Arc<str>,
        server: Endpoint,
        config: &Arc<MemcachedConfig>,
        dialer: Arc<Dialer>,
        env: &Arc<dyn Env>,
        protections: Protections,
    ) -> Arc<Self> {
        let ttls = Ttls::new(&dialer.access);
        Arc::new(Self {
            node: Arc::clone(node),
            telemetry: telemetry::Link::new(&server.to_string().into()),
            server,
            config: Arc::clone(config),
            dialer,
            protections,
            env: Arc::clone(env),
            clock: Mutex::default(),
            state: Connectivity::new(),
            ttls,
            connections: AtomicU64::new(0),
            pending: Mutex::default(),
            ends: Mutex::default(),
            sightings: Mutex::new(Sightings::new()),
        })
    }

    pub(super) fn clock(&self) -> MutexGuard<'_, ServerClock> {
        lock(&self.clock)
    }

    pub(super) fn pending(&self) -> MutexGuard<'_, Pending> {
        lock(&self.pending)
    }

    pub(super) fn ends(&self) -> MutexGuard<'_, Ends> {
        lock(&self.ends)
    }

    pub(super) fn sightings(&self) -> MutexGuard<'_, Sightings<Process>> {
        lock(&self.sightings)
    }

    /// The connection, if there is one.
    pub(super) fn session(&self) -> Result<Arc<Session>, NodeError> {
        match &*self.state.now() {
            ConnectionState::Connected(session) => Ok(Arc::clone(session)),
            ConnectionState::Connecting => {
                Err(self.not_connected(&self.dialer.describe_first_attempt()).with_cause(Cause::FirstAttempt))
            }
            ConnectionState::Disconnected(failure) => {
                Err(failure.clone().about("not connected").to_error(&self.node))
            }
        }
    }

    pub(super) fn not_connected(&self, why: &str) -> NodeError {
        let detail = format!("not connected: {why}");
        NodeError::not_applied(&self.node, NodeErrorKind::Unreachable, detail)
    }

    /// Sends a pipeline, and waits for its replies.
    pub(super) async fn run(&self, session: &Session, pipeline: Pipeline) -> Result<Exchange, NodeError> {
        match session.connection.call(pipeline, &*self.env).await {
            Outcome::Replied(exchange) => Ok(exchange),
            Outcome::NotSent(why) => Err(self.not_connected(&why.to_string()).with_cause(why.cause)),
            Outcome::Lost(why) => {
                let detail = format!("the connection ended before the reply: {}", why);
                Err(NodeError::maybe_applied(&self.node, NodeErrorKind::Disconnected, detail)
                    .with_cause(why.cause))
            }
        }
    }

    /// Reads one key: [`Response::Item`] or [`Response::Missing`].
    pub(super) async fn read_item(&self, session: &Session, key: &[u8]) -> Result<Response, NodeError> {
        match self.run(session, Pipeline::default().get(key)).await?.replies.pop() {
            Some(found @ (Response::Item(_) | Response::Missing)) => Ok(found),
            _ => Err(self.unexpected(session)),
        }
    }

    /// Closes the connection after an unexpected reply, because later replies cannot be trusted.
    /// Returns the error for the request.
    pub(super) fn unexpected(&self, session: &Session) -> NodeError {
        session.connection.control.send(ControlRequest::Close);
        let detail = "the replies do not match the requests; is this memcached?";
        NodeError::maybe_applied(&self.node, NodeErrorKind::Protocol, detail)
    }

    /// Triggers a new read of the marker after finding an unexpected one. Returns the error for the
    /// request.
    pub(super) fn unmarked(&self, session: &Session, effect: Effect) -> NodeError {
        session.connection.control.send(ControlRequest::SetUp);
        let detail =
            "the server was restarted, flushed or initialised meanwhile; checking it again".to_owned();
        NodeError::new(&self.node, NodeErrorKind::NotReady, effect, detail)
    }

    /// The error for a write that the server refused because its memory is full.
    pub(super) fn full(&self, effect: Effect) -> NodeError {
        let detail =
            "the server has no memory left for another item, and eviction is off; give it more memory (-m)"
                .to_owned();
        NodeError::new(&self.node, NodeErrorKind::ReadOnly, effect, detail)
    }

    /// The error for a new lock on a server that has evicted items.
    pub(super) fn evicted(&self, effect: Effect) -> NodeError {
        NodeError::new(&self.node, NodeErrorKind::Unsupported, effect, eviction::refusal().to_string())
    }

    /// The expiry time of a lock with this TTL, in the server's seconds.
    pub(super) fn end(&self, ttl: Ttl) -> Result<u64, NodeError> {
        if ttl.get() > MAX_TTL {
            let detail =
                format!("a TTL of {:?} is longer than the 30 days that memcached can keep", ttl.get());
            return Err(NodeError::not_applied(&self.node, NodeErrorKind::Unsupported, detail));
        }

        // The TTLs in use decide how long the connection may stay silent.
        self.ttls.note(ttl);

        let end = self.clock().end(self.env.now(), ttl.get());
        if end > MAX_END {
            let detail = "memcached cannot store an expiry after January 2038";
            return Err(NodeError::not_applied(&self.node, NodeErrorKind::Unsupported, detail));
        }

        Ok(end)
    }

    /// Updates the clock estimate with a time that the server has reported.
    pub(super) fn note_time(&self, shown: u64, exchange: &Exchange) {
        self.clock().read(shown, exchange.sent, exchange.received);
    }

    /// Whether any connection has been set up completely.
    pub(super) fn has_had_session(&self) -> bool {
        self.connections.load(Ordering::Relaxed) > 0
    }

    /// The next connection's number.
    pub(super) fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed) + 1
    }
}
