//! Keeps a node connected: one task per node that connects, watches the connection, and connects again.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{Either, FutureExt as _, join, join3, pending, select};

use super::ask::Queries;
use super::carry_over::carry_over;
use super::config::RedisConfig;
use super::connection::{self, Connection, Outcome, Peer};
use super::failure::not_redis;
use super::identity::Server;
use super::loading::Loader;
use super::marker::{self, Marker};
use super::opened::Opened;
use super::scripts::{Hashes, Script};
use super::topology::Topology;
use super::{acl, aof, keys, login, reply, sentinel};
use crate::backend::common::dial::Dialer;
use crate::backend::common::failure::Failure;
use crate::backend::common::reconnect::{
    ConnectionState, Connectivity, ControlRequest, keep_connected, until_silent,
};
use crate::env::{Env, lock};
use crate::id::{Incarnation, Instant};
use crate::node::NodeErrorKind;
use crate::node::clock::NodeClock;
use crate::protections::Protections;
use crate::protocol::safety::aof::AofMode;
use crate::telemetry;

/// The state that the node and its task share.
pub(super) struct Core {
    pub(super) config: RedisConfig,
    pub(super) dialer: Arc<Dialer>,
    pub(super) queries: Queries,
    pub(super) protections: Protections,
    pub(super) env: Arc<dyn Env>,
    pub(super) clock: Mutex<NodeClock>,
    /// When the server was asked last who it is.
    pub(super) judged: Mutex<Instant>,
    pub(super) loader: Loader,
    pub(super) state: Connectivity<Session>,
    pub(super) telemetry: telemetry::Link,
}

/// A connection to a server that has been judged and knows our scripts.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) connection: Arc<Connection>,
    /// How this one server was reached, whoever named it.
    pub(super) config: RedisConfig,
    pub(super) server: Server,
    /// The result of [`Server::process`], which every grant needs.
    pub(super) process: Option<Incarnation>,
    pub(super) hashes: Hashes,
    pub(super) marker: Marker,
    /// `Unsynced` without `trustAof`.
    pub(super) aof: AofMode,
}

impl Session {
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.incarnation(|| self.process)
    }
}

impl Core {
    /// Takes the server's clock out of a reply.
    pub(super) fn sample(&self, micros: u64, sent: Instant) {
        let received = self.env.now();
        lock(&self.clock).sample(micros, sent, received);
    }

    /// How long ago the server was asked last who it is.
    pub(super) fn last_judged(&self) -> Duration {
        let judged = *lock(&self.judged);
        self.env.now().saturating_since(judged)
    }

    /// Records that the server's identity was read now.
    pub(super) fn note_judged(&self) {
        *lock(&self.judged) = self.env.now();
    }
}

/// Runs until the node is dropped.
pub(super) async fn keep(core: Arc<Core>) {
    let timeout = core.config.access.connect_timeout;
    let connection = || async { core.dialer.on_failure(Box::pin(live(&core)).await) };
    keep_connected(&*core.env, timeout, &core.telemetry, &core.state, connection).await;
}

/// Connects and stays connected; returns why no longer.
async fn live(core: &Arc<Core>) -> Failure {
    let config = match sentinel::find(core).await {
        Ok(config) => config,
        Err(failure) => return failure,
    };
    if core.config.topology != Topology::Fixed {
        lock(&core.clock).begin_anew();
    }
    let opened = async {
        let credentials = login::credentials(&core.dialer, &config).await?;
        let (connection, reader) = connection::open(&config, &core.dialer).await.map_err(|failure| {
            // Another store has another default port.
            let is_other_port =
                config.port == RedisConfig::DEFAULT_PORT && config.access.likely_scheme != Some("rediss");
            if is_other_port { with_likely_scheme(failure, &config) } else { failure }
        })?;
        core.state.on_opened();
        let noted = Arc::clone(core);
        let opened =
            Opened::start(&core.dialer, connection, reader, move |micros, sent| noted.sample(micros, sent));
        let session = async {
            opened.log_in(&core.dialer, credentials.as_ref()).await?;
            set_up(core, &config, &opened.connection).await
        };
        let session = session.await.map_err(|failure| match opened.connection.end() {
            // The reader knows better why there was no reply.
            Some(why) if failure.kind == NodeErrorKind::Unreachable => why.clone(),
            _ => failure,
        });
        let session = session.map_err(|failure| match opened.connection.replies() {
            0 => with_likely_scheme(failure, &config),
            _ => failure,
        })?;
        if credentials.is_some() {
            opened.connection.on_login();
        }
        Ok((opened, session, credentials.and_then(|credentials| credentials.valid_for)))
    };
    let mut failure = match opened.await {
        Ok((opened, session, valid_for)) => {
            core.dialer.on_accepted();
            core.state.set(ConnectionState::Connected(Arc::new(session)));
            let _up = core.telemetry.up();
            let failure = watch_over(core, &config, &opened.connection, valid_for).await;
            // The connection is closed before its state changes, so that nobody waits on it.
            opened.connection.close(failure.clone());
            failure
        }
        Err(failure) => acl::with_rule(failure, &core.config),
    };
    if core.config.topology != Topology::Fixed {
        failure.detail = format!("master {}: {}", config.address(), failure.detail);
    }
    failure
}

/// Adds advice to the failure of a server that has not replied.
fn with_likely_scheme(mut failure: Failure, config: &RedisConfig) -> Failure {
    if let Some(scheme) = config.access.likely_scheme {
        failure.detail += &format!(
            " (no password was sent; if this is no plain Redis, repeat the scheme for each node: {scheme}://A,{scheme}://B)"
        );
    }
    failure
}

/// Completes when the host name means another server than the one of this connection.
async fn until_moved(core: &Core, config: &RedisConfig, connection: &Connection) -> Failure {
    #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
    let Peer::Tcp(address) = connection.peer else { return pending().await };
    let is_same = |addresses| is_current_server(core, config, addresses);
    core.dialer.until_moved(&config.endpoint(), vec![address], is_same).await
}

async fn is_current_server(
    core: &Core,
    config: &RedisConfig,
    addresses: Vec<SocketAddr>,
) -> Result<bool, Failure> {
    let credentials = login::credentials(&core.dialer, config).await?;
    let (opened, _) =
        Opened::connect(&core.dialer, &config.endpoint(), addresses, credentials.as_ref()).await?;
    let server = judge(&opened.connection).await?;
    // Servers without ids all look the same.
    Ok(server.missing_id().is_none()
        && core.state.now().session().is_some_and(|session| session.server.is_same(&server)))
}

/// Judges the server, loads the scripts and looks at its clock. Each step has its own timeout.
async fn set_up(core: &Core, config: &RedisConfig, connection: &Arc<Connection>) -> Result<Session, Failure> {
    let sent = core.env.now();
    let time = async {
        let frame = connection.command("TIME", vec![]).await?;
        let micros = reply::time(&frame).ok_or_else(|| not_redis("its reply to TIME is malformed"))?;
        core.sample(micros, sent);
        Ok::<_, Failure>(())
    };
    let identify = async {
        let (selected, server, time) =
            join3(select_database(core, connection), judge(connection), time).await;
        // The server's identity comes first, since it explains why other commands fail.
        let server = server?;
        selected.and(time).map(|()| server)
    };
    let server = core.dialer.step("the first commands (INFO, TIME)", identify).await?;
    core.note_judged();
    let (marker, aof) = set_up_marker(core, connection, &server).await?;
    connection.allow_batches(server.accepts_batches());
    let signature = aof::sign(connection, &server, &marker, aof).map(Ok::<_, Failure>);
    let signature = core.dialer.step("the signature of the AOF", signature);
    // The signature may time out behind the scripts, which get more time. `keep_signed` repeats it.
    let hashes = join(signature, core.loader.hashes(core, connection, &server, &marker)).await.1?;
    if server.missing_id().is_some() {
        let detection = detect_shards(connection, &hashes).map(Ok::<_, Failure>);
        core.dialer.step("the test for shards", detection).await?;
    }
    let (connection, config) = (Arc::clone(connection), config.clone());
    Ok(Session { connection, config, process: server.process(), server, hashes, marker, aof })
}

/// Reads keys of several slots, so that the connection learns of a sharding proxy before a lock is refused.
async fn detect_shards(connection: &Connection, hashes: &Hashes) {
    let keys = [b"0", b"1", b"2"].map(|name| keys::auxiliary(name)[..].into());
    let arguments = [hashes.of(Script::Inspect).clone().into(), 3.into()].into_iter().chain(keys);
    connection.call_script(arguments.collect()).await;
}

/// Reads the server's clock, however many requests wait. A failure shows with the next request.
pub(super) async fn read_clock(core: &Core, connection: &Connection) {
    let sent = core.env.now();
    if let Outcome::Replied(frame) = connection.call_unbounded("TIME", Vec::new()).await {
        reply::time(&frame).into_iter().for_each(|micros| core.sample(micros, sent));
    }
}

/// Reads the marker, and carries it over a harmless change of the server's ids.
async fn set_up_marker(
    core: &Core,
    connection: &Arc<Connection>,
    server: &Server,
) -> Result<(Marker, AofMode), Failure> {
    if !core.config.restart_guard {
        return Ok((Marker::Unguarded, AofMode::Unsynced));
    }
    server.require_ids()?;
    let mode = async {
        match core.config.trust_aof {
            true => core.dialer.step("CONFIG GET", aof::read_mode(connection, server)).await,
            false => Ok(AofMode::Unsynced),
        }
    };
    let (mode, found) =
        join(mode, core.dialer.step("the read of the marker", marker::read(connection, server))).await;
    let (mode, found) = (mode?, found?);
    let marker = carry_over(core, connection, server, found, mode).await?;
    Ok((marker, mode))
}

/// Goes to the database of the configuration.
pub(super) async fn select_database(core: &Core, connection: &Arc<Connection>) -> Result<(), Failure> {
    match core.config.database() {
        0 => Ok(()),
        db => connection.command("SELECT", vec![i64::from(db).into()]).await.map(drop),
    }
}

/// Reads who the server is, and whether it can be a node.
pub(super) async fn judge(connection: &Arc<Connection>) -> Result<Server, Failure> {
    let (server, replication) = join(
        connection.command("INFO", vec!["server".into()]),
        connection.command("INFO", vec!["replication".into()]),
    )
    .await;
    let (server, replication) = (server?, replication?);
    let text = |frame| reply::text(frame).ok_or_else(|| not_redis("its reply to INFO is not text"));
    Server::judge(text(&server)?, text(&replication)?)
}

/// Lets the connection to the server of `config` be used until it ends; returns why it did.
async fn watch_over(
    core: &Core,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Failure {
    let ping = || async {
        // When the connection has ended, others say why.
        read_clock(core, connection).await;
        Ok(())
    };
    let (has_waiting, replies) = (|| connection.is_waited_for(), || connection.replies());
    let auth = |arguments| connection.command("AUTH", arguments);
    let mut reason = Box::pin(async {
        tokio::select! {
            biased;
            why = connection.ended() => why,
            why = until_silent(&*core.env, &core.config.access, has_waiting, replies, ping) => why,
            why = sentinel::moved(core, config) => why,
            why = until_moved(core, config, connection) => why,
            never = aof::keep_signed(core) => match never {},
            never = login::stay_logged_in(&core.dialer, config, valid_for, auth) => match never {},
        }
    });
    loop {
        match select(std::pin::pin!(connection.control.next()), &mut reason).await {
            Either::Left((ControlRequest::Close, _)) => {
                let detail = "the connection was closed after a malformed reply";
                return Failure::new(NodeErrorKind::Protocol, detail);
            }
            Either::Left((ControlRequest::SetUp, _)) => {
                core.loader.forget();
                match set_up(core, config, connection).await {
                    Ok(session) => core.state.set(ConnectionState::Connected(Arc::new(session))),
                    Err(failure) => return failure,
                }
            }
            Either::Right((reason, _)) => return reason,
        }
    }
}
