//! The state that a node shares with its tasks, including the current session.

use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::marker::Marker;
use super::preflight::Preview;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::reconnect::Connectivity;
use crate::backend::connection::silence::Ttls;
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::Connection;
use crate::env::{Env, lock};
use crate::id::{Incarnation, Instant};
use crate::node::Identity;
use crate::node::clock::NodeClock;
use crate::protections::Protections;
use crate::protocol::safety::aof::AofMode;
use crate::telemetry;

/// The state that the node and its task share.
pub(crate) struct NodeState {
    /// The name of the node in errors.
    pub(crate) address: Arc<str>,
    pub(crate) config: RedisConfig,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) protections: Protections,
    pub(crate) env: Arc<dyn Env>,
    pub(crate) clock: Mutex<NodeClock>,
    /// The time at which the server's identity was last read.
    pub(crate) identified_at: Mutex<Instant>,
    /// The timeout for loading the scripts in the next setup, as a multiple of the connect timeout.
    pub(crate) load_timeout_factor: AtomicU32,
    pub(crate) ttls: Ttls,
    /// Whether the first handshake takes the readings for preflight.
    pub(crate) reads_ahead: bool,
    /// Whether no session has been set up yet.
    pub(crate) is_new: AtomicBool,
    /// Whether the addresses of the host name have been compared, which is done only once.
    pub(crate) is_name_checked: AtomicBool,
    /// Whether the latest connection attempt failed.
    pub(crate) has_failed: AtomicBool,
    /// Held during each connection attempt. While the server is down, a Cluster's queries to it as
    /// a seed also take this lock, so that they do not overlap with a reconnect.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) connectivity: Connectivity<Session>,
    pub(crate) telemetry: telemetry::Link,
}

/// A connection to a server that has been identified and has our scripts.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) connection: Arc<Connection>,
    /// The configuration of this particular server. Behind sentinels, it has the address of the
    /// master that they named.
    pub(crate) config: RedisConfig,
    pub(crate) server: Server,
    /// The result of [`Server::process`], which every grant needs.
    pub(crate) process: Option<Incarnation>,
    pub(crate) hashes: Hashes,
    pub(crate) marker: Marker,
    /// How the server persists writes. Always `Unsynced` without `trustAof`.
    pub(crate) aof: AofMode,
    /// The time at which the handshake sent its probe, and the probe's result.
    pub(crate) first_probe: Option<(Instant, Identity)>,
    /// Readings from the handshake. The first preflight check consumes them.
    pub(crate) preview: Mutex<Option<Preview>>,
    /// Whether the handshake, or a later test, has found that the user may run `SCAN`.
    pub(crate) may_scan: AtomicBool,
}

impl Session {
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.incarnation(|| self.process)
    }

    /// Makes the next examination read the server, instead of using the handshake's readings.
    pub(crate) fn discard_readings(&self) {
        if let Some(preview) = &mut *lock(&self.preview) {
            preview.readings = None;
        }
    }
}

impl NodeState {
    /// `config` must already be validated.
    pub(crate) fn new(config: RedisConfig, dialer: Arc<Dialer>, protections: Protections) -> Self {
        let address = config.address().into();
        Self {
            telemetry: telemetry::Link::new(&address),
            address,
            env: Arc::clone(&dialer.env),
            ttls: Ttls::new(&dialer.access),
            config,
            dialer,
            protections,
            clock: Mutex::default(),
            identified_at: Mutex::default(),
            load_timeout_factor: 1.into(),
            reads_ahead: protections.preflight(),
            is_new: true.into(),
            is_name_checked: false.into(),
            has_failed: false.into(),
            turn: tokio::sync::Mutex::new(()),
            connectivity: Connectivity::new(),
        }
    }

    /// The current session, if the node is connected.
    pub(crate) fn session(&self) -> Option<Arc<Session>> {
        self.connectivity.now().session().cloned()
    }

    /// Records the server's clock, from the reply to a request that was sent at `sent`.
    pub(crate) fn sample(&self, micros: u64, sent: Instant) {
        let received = self.env.now();
        lock(&self.clock).sample(micros, sent, received);
    }

    /// The time since the server's identity was last read.
    pub(crate) fn since_identified(&self) -> Duration {
        let identified_at = *lock(&self.identified_at);
        self.env.now().saturating_since(identified_at)
    }

    /// Records that the server's identity was read now.
    pub(crate) fn record_identified(&self) {
        *lock(&self.identified_at) = self.env.now();
    }
}
