//! Keeps a server connected. One task per server connects, watches the connection, and connects
//! again.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};

use super::clock::{MAX_END, MAX_FIRST_ROUND_TRIP, MAX_RELATIVE_END, Process};
use super::codec::{Pipeline, Response};
use super::connection::{self, Connection, Exchange, Outcome};
use super::failure::{may_need_tls, of_dial, protocol_error};
use super::shard::{Marker, Session, Shard};
use super::stats::Stats;
use super::version::{self, Quirks};
use super::{addresses, canary, eviction, keys};
use crate::backend::access::credentials::Credentials;
use crate::backend::connection::dial::switches::{Route, Watched};
use crate::backend::connection::dial::{Stream, gets_reaction};
use crate::backend::connection::reconnect::{
    ConnectionState, ControlRequest, confirm_unmatched, keep_connected,
};
use crate::backend::connection::silence::until_silent;
use crate::backend::fault::Fault;
use crate::backend::marker::incarnation_of;
use crate::backend::marker::marker_text;
use crate::env::random_number;
use crate::node::{Cause, NodeErrorKind};
use crate::protocol::safety::balancer::Destination;

/// The name of this connection step in timeout messages.
const READ_MARKER: &str = "the read of the marker";

/// The maximum number of attempts at the first reading of the clock. A slow reading is repeated, so
/// that a single stall does not fail the startup.
const MAX_FIRST_READINGS: u32 = 3;

/// Why a connection ended.
enum End {
    /// The connection broke, or the server cannot be used.
    Failed(Fault),
    /// Another connection to this server process is needed, either for a first reading of its clock
    /// (see [`super::clock`]), or to confirm that the address does not also lead to other
    /// processes.
    NewProcess(Process),
}

impl From<Fault> for End {
    fn from(failure: Fault) -> Self {
        Self::Failed(failure)
    }
}

/// Keeps the server connected until this future is dropped.
pub(super) async fn keep(shard: Arc<Shard>) {
    keep_connected(&shard.dialer, &shard.telemetry, &shard.state, || confirm_unmatched(|| connect(&shard)))
        .await;
}

/// Opens a connection and serves it. Returns the failure that ended it.
async fn connect(shard: &Arc<Shard>) -> Fault {
    let Err(failure) = try_connect(shard).await;
    let failure = shard.dialer.on_failure(failure);
    if shard.config.is_sharded() { failure.about(&shard.server.to_string()) } else { failure }
}

async fn try_connect(shard: &Arc<Shard>) -> Result<!, Fault> {
    let credentials = credentials(shard).await?;
    let mut addresses = shard.dialer.resolve(&shard.server).await?;
    let mut met = None;
    let mut earlier = 0_u32;
    shard.sightings().begin_attempt();

    loop {
        let (stream, peer) = shard.dialer.open_at(&shard.server, addresses).await.map_err(of_dial)?;
        let attempt = Attempt { peer, credentials: credentials.as_ref(), met, earlier };
        match serve(shard, stream, attempt).await {
            End::NewProcess(process) => met = Some(process),
            End::Failed(failure) => return Err(failure.of_login(credentials.as_ref())),
        }

        // The next connection reads the clock, so it must reach the same process.
        addresses = vec![peer];
        earlier = earlier.saturating_add(1);
    }
}

async fn credentials(shard: &Shard) -> Result<Option<Credentials>, Fault> {
    shard.dialer.credentials(&shard.config.server.access.login, &shard.server.to_string()).await
}

/// The inputs for setting up one connection.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    peer: SocketAddr,
    credentials: Option<&'a Credentials>,
    /// The server process that the previous connection reached.
    met: Option<Process>,
    /// The number of connections that this attempt has opened before.
    earlier: u32,
}

/// Sets one connection up, and serves it until it ends.
async fn serve(shard: &Arc<Shard>, stream: Stream, attempt: Attempt<'_>) -> End {
    let (connection, mut inbox) = connection::pair();
    let end = {
        let serving = std::pin::pin!(inbox.serve(stream, &*shard.env).map(End::Failed));
        let using = std::pin::pin!(use_connection(shard, &connection, attempt));
        select(serving, using).await.factor_first().0
    };

    let failure = match &end {
        End::Failed(failure) => {
            // Mark the server as disconnected before failing the pending requests, so that their
            // retries do not find the dead connection.
            if shard.state.now().session().is_some() {
                shard.state.set(ConnectionState::Disconnected(failure.clone()));
            }
            failure.clone()
        }
        End::NewProcess(_) => Fault::not_applied(NodeErrorKind::Unreachable, "another connection is opened"),
    };
    inbox.end(&failure);
    end
}

async fn use_connection(shard: &Shard, connection: &Arc<Connection>, attempt: Attempt<'_>) -> End {
    let session = match set_up(shard, connection, attempt).await {
        Ok(session) => session,
        Err(end) => return end,
    };
    let own = ServerId { process: session.process, id: session.id.clone() };

    shard.dialer.on_accepted();
    shard.state.set(ConnectionState::Connected(Arc::new(session)));

    // The connection is used until it fails, or until its host name leads to another server.
    let is_same = |addresses| is_same_server(shard, addresses, &own);
    let serve = Box::pin(async {
        tokio::select! {
            biased;
            failure = watch_over(shard, connection) => failure,
            failure = shard.dialer.until_moved(&shard.server, vec![attempt.peer], is_same) => failure,
        }
    });

    // Without the restart guard, the server may be one of several proxies in front of one cache.
    let route = OpenRoute { shard, connection, peer: attempt.peer, own: &own };
    let Shard { dialer, ttls, telemetry, state, .. } = shard;
    let watched = Watched { dialer, ttls, telemetry, state };
    End::Failed(watched.serve(shard.config.is_guarded().then_some(&route), serve).await)
}

struct OpenRoute<'a> {
    shard: &'a Shard,
    connection: &'a Connection,
    peer: SocketAddr,
    own: &'a ServerId,
}

impl Route for OpenRoute<'_> {
    fn is_switched(&self) -> BoxFuture<'_, Result<bool, Fault>> {
        Box::pin(async {
            // Do not look the host name up again, because holders may follow a name that has moved.
            let Some(found) = identify(self.shard, vec![self.peer]).await? else { return Ok(false) };
            if found == *self.own {
                return Ok(false);
            }

            // A flush gives the same server a new id, which the open connection then shows too.
            let current = read_identity(self.shard, self.connection).await?;
            Ok(current.is_some_and(|current| current != found))
        })
    }

    fn is_old_server_running(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { read_identity(self.shard, self.connection).await.is_ok() })
    }
}

/// Whether the addresses lead to this process. Two containers can have the same pid and start time,
/// so the random id is compared too if the server has one.
async fn is_same_server(shard: &Shard, addresses: Vec<SocketAddr>, own: &ServerId) -> Result<bool, Fault> {
    let Some(found) = identify(shard, addresses).await? else { return Ok(false) };
    Ok(found.comparable_with(own) == *own)
}

/// The identity of a server, used to tell two servers apart.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ServerId {
    process: Process,
    /// The server's random id. It exists only if the restart guard is used.
    id: Option<String>,
}

impl ServerId {
    /// Drops the random id if `own` has none. Another client may have stored one since.
    pub(super) fn comparable_with(self, own: &Self) -> Self {
        let id = if own.id.is_some() { self.id } else { None };
        Self { id, ..self }
    }
}

/// Identifies the server over a new connection. Returns `None` if it does not reply like memcached.
pub(super) async fn identify(shard: &Shard, addresses: Vec<SocketAddr>) -> Result<Option<ServerId>, Fault> {
    let credentials = credentials(shard).await?;
    let (stream, _) = shard.dialer.open_at(&shard.server, addresses).await?;
    let (connection, mut inbox) = connection::pair();

    let reading = std::pin::pin!(async {
        log_in(shard, &connection, credentials.as_ref()).await?;
        read_identity(shard, &connection).await
    });

    let serving = std::pin::pin!(inbox.serve(stream, &*shard.env).map(Err));
    select(serving, reading).await.factor_first().0
}

/// Like [`identify`], on a connection that is logged in.
pub(super) async fn read_identity(shard: &Shard, connection: &Connection) -> Result<Option<ServerId>, Fault> {
    let read = call(shard, connection, Pipeline::default().stats().settings().get(keys::ID));
    let read = shard.dialer.timed("the read of its identity", read).await?;
    let [Response::Stats(stats), Response::Stats(settings), stored] = read.replies.as_slice() else {
        return Ok(None);
    };

    let process = validate_server(stats, settings)?.process;
    Ok(Some(ServerId { process, id: parse_server_id(stored) }))
}

async fn log_in(
    shard: &Shard,
    connection: &Connection,
    credentials: Option<&Credentials>,
) -> Result<(), Fault> {
    let Some(credentials) = credentials else { return Ok(()) };

    let pipeline = Pipeline::default().log_in(credentials.user(), &credentials.password);
    let login = call(shard, connection, pipeline);
    let exchange = shard.dialer.timed_or(1, "the login", login, may_need_tls).await?;
    if exchange.replies != [Response::Stored] {
        return Err(protocol_error("its reply to the login is malformed"));
    }
    Ok(())
}

/// Logs in, validates the server, reads its clock and its marker.
async fn set_up(shard: &Shard, connection: &Arc<Connection>, attempt: Attempt<'_>) -> Result<Session, End> {
    log_in(shard, connection, attempt.credentials).await?;

    let stats = call(shard, connection, Pipeline::default().stats().settings());
    let exchange = shard.dialer.timed_or(1, "the first command (stats)", stats, may_need_tls).await?;
    let [Response::Stats(stats), Response::Stats(settings)] = exchange.replies.as_slice() else {
        return Err(protocol_error("its reply to stats is malformed").into());
    };

    let ServerInfo { process, version, quirks, shown } = validate_server(stats, settings)?;
    if shard.config.is_guarded() && settings.field("proxy_enabled") == Some("yes") {
        let detail = "this is memcached's built-in proxy, which hides restarts of the servers behind it; \
             connect to those servers directly, or turn the restart guard off if a lost lock does no harm";
        return Err(Fault::not_applied(NodeErrorKind::Unsupported, detail).into());
    }

    shard.dialer.verify_process(&shard.server, attempt.peer, incarnation_of(process)).await?;
    require_one_server(shard, process)?;
    update_clock(shard, attempt, process, shown, &exchange)?;
    let (marker, id) =
        shard.dialer.timed(READ_MARKER, read_marker(shard, connection, process, quirks)).await?;

    // This must follow the read of the marker, which stores the id that tells containers apart.
    if !shard.has_had_session() {
        let own = ServerId { process, id: id.clone() };
        Box::pin(addresses::require_one_behind_name(shard, connection, attempt.peer, own)).await?;
    }

    Ok(Session {
        connection: Arc::clone(connection),
        number: shard.next_connection(),
        process,
        process_at_address: incarnation_of((&shard.node, process.pid, process.started)),
        version,
        quirks,
        checks_evictions: eviction::needs_counters(settings, &shard.config),
        id,
        marker,
    })
}

/// Ends the connection if the address may lead to another server too.
fn require_one_server(shard: &Shard, process: Process) -> Result<(), End> {
    match shard.sightings().record(process, &shard.protections) {
        Destination::OneServer => Ok(()),
        Destination::Unconfirmed => Err(End::NewProcess(process)),
        Destination::SharedWith(other) => Err(addresses::conflict(process, other).into()),
    }
}

/// Updates the estimate of the server's clock with its reported time, `shown`. Ends the connection
/// if a first reading is needed and this one is not accurate enough.
fn update_clock(
    shard: &Shard,
    attempt: Attempt<'_>,
    process: Process,
    shown: u64,
    exchange: &Exchange,
) -> Result<(), End> {
    let is_outdated = shard.clock().is_ahead_of(shown, exchange.sent);
    if shard.clock().knows(process) && !is_outdated {
        shard.note_time(shown, exchange);
        return Ok(());
    }

    // The time on the first connection to a process may be stale, and locks would then end early.
    if attempt.met != Some(process) {
        return Err(End::NewProcess(process));
    }

    let round_trip = exchange.received.saturating_since(exchange.sent);
    if round_trip > MAX_FIRST_ROUND_TRIP {
        if attempt.earlier < MAX_FIRST_READINGS {
            return Err(End::NewProcess(process));
        }
        let detail = format!(
            "it took {round_trip:.1?} to report its time, which is too slow to read its clock to \
             within half a second"
        );
        return Err(Fault::not_applied(NodeErrorKind::Unreachable, detail).with_cause(Cause::Silent).into());
    }

    shard.clock().begin(process, shown, exchange.sent, exchange.received);
    Ok(())
}

/// A server, as its statistics and settings describe it.
struct ServerInfo {
    process: Process,
    version: String,
    quirks: Quirks,
    /// The server's time, in seconds.
    shown: u64,
}

/// Checks that the server can be a node.
fn validate_server(stats: &Stats, settings: &Stats) -> Result<ServerInfo, Fault> {
    let unsupported = |detail: &str| Err(Fault::not_applied(NodeErrorKind::Unsupported, detail));
    let version = stats.field("version").ok_or_else(|| protocol_error("it does not report its version"))?;
    let Some(numbers) = version::numbers(version).filter(|&numbers| numbers >= (1, 6, 0)) else {
        let version: String = version.chars().take(40).collect();
        return unsupported(&format!("the server is version {version:?}; memcached 1.6 or later is needed"));
    };

    let required =
        |name| stats.number(name).ok_or_else(|| protocol_error("it does not report its pid, time or uptime"));
    let pid = required("pid")?;
    let shown = required("time")?;
    let uptime = required("uptime")?;

    if settings.field("cas_enabled") == Some("no") {
        return unsupported(
            "the server was started without CAS values (-C), and so cannot check a lock's owner; start it \
             without -C",
        );
    }

    // Up to `MAX_RELATIVE_END`, memcached would interpret our absolute expiry times as relative
    // ones. Beyond `MAX_END`, it cannot store them.
    if shown <= MAX_RELATIVE_END || shown >= MAX_END {
        return unsupported(
            "the server's clock shows a time before February 1970 or after January 2038; set its machine's clock and restart it",
        );
    }

    let process = Process { pid, started: shown.saturating_sub(uptime) };
    Ok(ServerInfo { process, version: version.to_owned(), quirks: Quirks::of(numbers, settings), shown })
}

/// Reads the marker and the server's random id. Creates the id if it is missing, unless this is a
/// read-only client.
async fn read_marker(
    shard: &Shard,
    connection: &Arc<Connection>,
    process: Process,
    quirks: Quirks,
) -> Result<(Marker, Option<String>), Fault> {
    if !shard.config.is_guarded() {
        return Ok((Marker::Unguarded, None));
    }

    let new_id = format!("{:016x}", random_number(&*shard.env));
    let mut pipeline = Pipeline::default();
    if !shard.config.for_reader {
        pipeline = pipeline.add(keys::ID, &new_id, MAX_END);
    }
    let exchange = call(shard, connection, pipeline.get(keys::ID).get(keys::MARKER)).await?;
    let [.., id, marker @ (Response::Item(_) | Response::Missing)] = exchange.replies.as_slice() else {
        return Err(protocol_error("its reply to mg is malformed"));
    };
    let id = parse_server_id(id);

    let stored = marker.stored();
    let text = stored.as_deref().and_then(|stored| std::str::from_utf8(stored).ok());
    if text.is_some_and(marker_text::is_of_a_later_version) {
        let detail =
            "its marker (#redlock:marker) was written by a later version of this library; update this client";
        return Err(Fault::not_applied(NodeErrorKind::Foreign, detail).with_cause(Cause::LaterMarker));
    }

    let Some(text) = text.and_then(marker_text::parse) else {
        return Ok((Marker::Unmarked { stored, earlier: None }, id));
    };

    // A marker is valid only in the process that stored it, and only until a flush.
    let mut is_valid = text.process == process.to_string();
    if is_valid && quirks.flush_spares_what_is_read {
        is_valid = canary::is_unflushed(shard, connection, &text).await?;
    }
    if !is_valid {
        return Ok((Marker::Unmarked { stored, earlier: Some(text) }, id));
    }

    Ok((Marker::Marked { stored, text }, id))
}

/// Parses the server's random id. Returns `None` if the item is missing or invalid.
fn parse_server_id(reply: &Response) -> Option<String> {
    let id = String::from_utf8(reply.stored()?).ok()?;
    let is_valid = id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then_some(id)
}

/// Sends a pipeline, for callers that do not need to know whether a failed request took effect.
pub(super) async fn call(
    shard: &Shard,
    connection: &Connection,
    pipeline: Pipeline,
) -> Result<Exchange, Fault> {
    match connection.call(pipeline, &*shard.env).await {
        Outcome::Replied(exchange) => Ok(exchange),
        Outcome::NotSent(failure) | Outcome::Lost(failure) => Err(failure),
    }
}

/// Watches the connection for silence, and handles control requests. Returns the reason once the
/// connection must be closed.
async fn watch_over(shard: &Shard, connection: &Arc<Connection>) -> Fault {
    let mut silence = std::pin::pin!(until_silent(
        &*shard.env,
        &shard.config.server.access,
        &shard.ttls,
        || connection.is_waited_for(),
        || connection.reply_count(),
        (|| ping(shard, connection), || ping_anew(shard))
    ));

    loop {
        let request = match select(std::pin::pin!(connection.control.next()), silence.as_mut()).await {
            Either::Left((request, _)) => request,
            Either::Right((failure, _)) => return failure,
        };
        if request == ControlRequest::Close {
            let detail = "the connection was closed after a malformed reply";
            return Fault::not_applied(NodeErrorKind::Protocol, detail);
        }

        if let Err(failure) = refresh_session(shard, connection).await {
            return failure;
        }
    }
}

/// Reads the marker again, and publishes it in a new session on the same connection.
async fn refresh_session(shard: &Shard, connection: &Arc<Connection>) -> Result<(), Fault> {
    let Some(old) = shard.state.now().session().cloned() else {
        return Err(Fault::not_applied(NodeErrorKind::NotReady, "the connection was not in use"));
    };

    let (marker, id) =
        shard.dialer.timed(READ_MARKER, read_marker(shard, connection, old.process, old.quirks)).await?;
    let session = Session { marker, id, ..Session::clone(&old) };
    shard.state.set(ConnectionState::Connected(Arc::new(session)));
    Ok(())
}

/// Checks that the server still replies, and takes a reading of its clock.
pub(super) async fn ping(shard: &Shard, connection: &Connection) -> Result<(), Fault> {
    let exchange = call(shard, connection, Pipeline::default().stats()).await?;
    let [Response::Stats(stats)] = exchange.replies.as_slice() else { return Ok(()) };
    let Some(shown) = stats.number("time") else { return Ok(()) };

    if shard.clock().is_ahead_of(shown, exchange.sent) {
        let detail = "the server's clock has fallen behind, so the client is reconnecting to read it again";
        return Err(Fault::not_applied(NodeErrorKind::NotReady, detail));
    }

    shard.note_time(shown, &exchange);
    Ok(())
}

/// Whether a new connection gets a reply or is refused.
async fn ping_anew(shard: &Shard) -> bool {
    let opened = shard.dialer.open(&shard.server).await;
    gets_reaction(opened.map(|(stream, _)| stream), b"version\r\n").await
}
