//! Keeps a node connected: one task per node that connects, watches the connection, and connects
//! again.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, Either, FutureExt as _, OptionFuture, join3, pending, select, try_join};

use super::address_check::require_one_master;
use crate::backend::connection::dial::switches::{Route, Watched};
use crate::backend::connection::dial::{Dialer, gets_reaction};
use crate::backend::connection::reconnect::{
    ConnectionState, ControlRequest, confirm_unmatched, keep_connected,
};
use crate::backend::connection::silence::until_silent;
use crate::backend::fault::Fault;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::sentinel;
use crate::backend::redis::session::handshake::set_up;
use crate::backend::redis::session::server_reads::{read_clock, read_server};
use crate::backend::redis::session::state::{NodeState, Session};
use crate::backend::redis::session::{aof, script_loading};
use crate::backend::redis::transport::connection::{self, Connection, Peer};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::redis::transport::login;
use crate::compact::boxed;
use crate::env::lock;
use crate::id::Incarnation;
use crate::node::{Cause, NodeErrorKind};

/// Runs until the node is dropped.
pub(crate) async fn run(state: Arc<NodeState>) {
    let connection = || async { state.dialer.on_failure(confirm_unmatched(|| boxed(attempt(&state))).await) };
    let connected = keep_connected(&state.dialer, &state.telemetry, &state.connectivity, connection);
    join3(connected, boxed(sentinel::confirm_grants(&state)), boxed(sentinel::follow_releases(&state))).await;
}

/// Runs a connection. If it is the node's first and the server closes it during setup, tries once
/// more immediately.
///
/// If the login is wrong or missing, Redis may close the connection without any reply once the
/// errors for the handshake exceed 1 KB. The second handshake is shorter, so it gets the server's
/// reason.
async fn attempt(state: &Arc<NodeState>) -> Fault {
    let has_failed = || state.has_failed.load(Ordering::Relaxed);
    let is_first = state.is_new.load(Ordering::Relaxed) && !has_failed();

    let failure = boxed(connect_and_serve(state)).await;
    let is_closed_early = failure.kind == NodeErrorKind::Unreachable && failure.cause == Cause::SchemeInDoubt;
    if is_first && has_failed() && is_closed_early {
        return boxed(connect_and_serve(state)).await;
    }
    failure
}

/// Opens a connection and serves it. Returns the failure that ended it.
async fn connect_and_serve(state: &Arc<NodeState>) -> Fault {
    let config = match sentinel::find(state).await {
        Ok(config) => config,
        Err(failure) => return failure,
    };

    // The sentinels may have named a different master, so discard the clock estimate.
    let is_discovered = state.config.topology != Topology::Fixed;
    if is_discovered {
        lock(&state.clock).begin_anew();
    }

    let connected = connect(state, &config).await;
    state.has_failed.store(connected.is_err(), Ordering::Relaxed);

    let mut failure = match connected {
        Ok(Connected { guard, session, valid_for }) => {
            state.dialer.on_accepted();
            state.connectivity.set(ConnectionState::Connected(Arc::new(session)));
            let failure = boxed(serve_until_switched(state, &config, &guard.connection, valid_for)).await;

            // Close the connection before its state changes, so that no request is left waiting on
            // it.
            guard.connection.close(failure.clone());
            failure
        }
        Err(failure) => acl::with_rule(failure, &state.config),
    };

    if is_discovered {
        // The sentinels did reply, so report a refused connection as coming from one member rather
        // than from the whole node.
        failure.cause = if failure.cause == Cause::Refused { Cause::MemberRefused } else { failure.cause };
        failure.is_announced = true;
        return failure.about(&format!("master {}", config.address()));
    }
    failure
}

/// A new connection with its first session.
struct Connected {
    guard: ConnectionGuard,
    session: Session,
    /// How long the login's token is valid.
    valid_for: Option<Duration>,
}

async fn connect(state: &Arc<NodeState>, config: &RedisConfig) -> Result<Connected, Fault> {
    let _turn = state.turn.lock().await;

    let credentials = login::credentials(&state.dialer, config).await?;
    let opened = connection::open(config, &state.dialer).await;
    let (connection, reader) = opened.map_err(|failure| explain_failed_open(failure, config))?;
    state.connectivity.on_opened();

    script_loading::expect_echo(&connection);
    if !state.protections.reply_id() {
        connection.trust_order();
    }
    let readers_state = Arc::clone(state);
    let guard = ConnectionGuard::start(&state.dialer, connection, reader, move |micros, sent| {
        readers_state.sample(micros, sent)
    });

    let mut slots = None;
    let handshake = async {
        guard.verify_protocol(&state.dialer, credentials.as_ref()).await?;
        let login = guard.log_in(&state.dialer, credentials.as_ref());

        // This query joins the first round trip.
        let read_slots =
            || state.dialer.timed("CLUSTER SLOTS", guard.connection.command("CLUSTER", vec!["SLOTS".into()]));
        let needs_slots = state.member_check.as_ref().is_some_and(|check| check.needs_slots());
        let query = OptionFuture::from(needs_slots.then(read_slots));
        let (session, reply) =
            try_join(set_up(state, config, &guard.connection, login), query.map(Ok)).await?;
        slots = reply;
        Ok(session)
    };
    let session = boxed(require_one_master(state, &guard.connection, credentials.as_ref(), boxed(handshake)))
        .await
        .map_err(|failure| explain_failed_handshake(failure, config, &guard.connection))?;
    verify_process(state, &session).await?;

    sentinel::verify_master(state, &session).await?;
    if let Some(check) = &state.member_check {
        check.verify(&session, slots).await?;
    }

    if credentials.is_some() {
        guard.connection.on_login();
    }
    Ok(Connected { guard, session, valid_for: credentials.and_then(|credentials| credentials.valid_for) })
}

async fn verify_process(state: &NodeState, session: &Session) -> Result<(), Fault> {
    #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
    let Peer::Tcp(peer) = session.connection.peer else { return Ok(()) };

    // A server without an id cannot be recognised, so it counts as a new one each time.
    let process = session.process.unwrap_or_else(|| Incarnation::new(state.env.jitter()));
    state.dialer.verify_process(&session.config.endpoint(), peer, process).await
}

/// Suggests another URL scheme after a failed connect, but only if that would lead to a different
/// port. This is the case if the node uses Redis's default port, and the likely scheme belongs to
/// another kind of store.
fn explain_failed_open(failure: Fault, config: &RedisConfig) -> Fault {
    if config.endpoint().port != RedisConfig::DEFAULT_PORT
        || config.server.access.likely_scheme == Some("rediss")
    {
        return failure;
    }
    config.server.access.advise_scheme(failure)
}

fn explain_failed_handshake(failure: Fault, config: &RedisConfig, connection: &Connection) -> Fault {
    let failure = match connection.end() {
        // The reader's error explains the missing reply more precisely.
        Some(why) if failure.kind == NodeErrorKind::Unreachable => why.clone(),
        _ => failure,
    };

    // If the server never replied, the URL may have the wrong scheme.
    if connection.replies() == 0 {
        return config.server.access.advise_scheme(failure);
    }
    failure
}

/// Completes when the host name resolves to a different server than the one we are connected to.
async fn until_moved(state: &NodeState, config: &RedisConfig, connection: &Connection) -> Fault {
    #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
    let Peer::Tcp(address) = connection.peer else { return pending().await };
    let is_same = |addresses| is_current_server(state, config, addresses);
    state.dialer.until_moved(&config.endpoint(), vec![address], is_same).await
}

/// Whether these addresses lead to the server of the current session.
async fn is_current_server(
    state: &NodeState,
    config: &RedisConfig,
    addresses: Vec<SocketAddr>,
) -> Result<bool, Fault> {
    let guard = connect_again(state, config, addresses).await?;
    let server = read_server(&guard.connection).await?;

    // Servers without ids cannot be distinguished.
    if server.missing_id().is_some() {
        return Ok(false);
    }
    Ok(state.connectivity.now().session().is_some_and(|session| session.server.is_same(&server)))
}

/// Opens a further connection, and logs in. A Unix socket needs no `addresses`.
async fn connect_again(
    state: &NodeState,
    config: &RedisConfig,
    addresses: Vec<SocketAddr>,
) -> Result<ConnectionGuard, Fault> {
    let credentials = login::credentials(&state.dialer, config).await?;
    if addresses.is_empty() {
        return ConnectionGuard::open(&state.dialer, config, credentials.as_ref()).await;
    }

    let server = config.endpoint();
    let (guard, _) =
        ConnectionGuard::connect(&state.dialer, &server, addresses, credentials.as_ref()).await?;
    Ok(guard)
}

/// Serves a connection, and watches for a proxy that switches to another master.
async fn serve_until_switched(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Fault {
    // Without the restart guard, the server may be a service with several proxies that each have
    // their own id. The master that sentinels name is compared with their description of it.
    let is_watched = state.config.restart_guard && state.config.topology == Topology::Fixed;
    let route = OpenRoute { state, connection };

    let NodeState { dialer, ttls, telemetry, connectivity, .. } = state;
    let watched = Watched { dialer, ttls, telemetry, state: connectivity };
    watched.serve(is_watched.then_some(&route), boxed(serve(state, config, connection, valid_for))).await
}

struct OpenRoute<'a> {
    state: &'a NodeState,
    connection: &'a Arc<Connection>,
}

impl OpenRoute<'_> {
    /// Fails unless the server is a master.
    async fn run_id(&self, connection: &Arc<Connection>) -> Result<String, Fault> {
        Ok(self.state.dialer.timed("INFO", read_server(connection)).await?.run_id)
    }
}

impl Route for OpenRoute<'_> {
    fn is_switched(&self) -> BoxFuture<'_, Result<bool, Fault>> {
        Box::pin(async {
            // Do not look the host name up again, because holders may follow a name that has moved.
            let addresses = match self.connection.peer {
                Peer::Tcp(address) => vec![address],
                #[cfg(unix)]
                Peer::Unix(_) => Vec::new(),
            };
            let guard = connect_again(self.state, &self.state.config, addresses).await?;
            let found = self.run_id(&guard.connection).await?;

            // Compare only the process, because a backup changes the replication id.
            if self.state.connectivity.now().session().is_some_and(|session| session.server.run_id == found) {
                return Ok(false);
            }

            // If the old server has died or become a replica, it grants nothing more. That is a
            // restart or a failover, after which holders may keep their locks.
            Ok(self.run_id(self.connection).await? != found)
        })
    }

    fn is_old_server_running(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.run_id(self.connection).await.is_ok() })
    }
}

/// Whether a new connection to the server of `config` gets a reply or is refused.
async fn reacts_anew(dialer: &Dialer, config: &RedisConfig) -> bool {
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    let opened = connection::open_stream(config, dialer).await;
    gets_reaction(opened.map(|(stream, _)| stream), PING).await
}

/// Sets up a new session whenever one is requested, until the connection must end. Returns the
/// reason.
async fn serve(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Fault {
    let mut unusable = boxed(until_unusable(state, config, connection, valid_for));
    loop {
        let request = match select(std::pin::pin!(connection.control.next()), &mut unusable).await {
            Either::Left((request, _)) => request,
            Either::Right((reason, _)) => return reason,
        };

        match request {
            ControlRequest::Close => {
                let detail = "the connection was closed after a malformed reply";
                return Fault::not_applied(NodeErrorKind::Protocol, detail);
            }
            ControlRequest::SetUp => {
                let logged_in = Box::pin(async { Ok(()) });
                match set_up(state, config, connection, logged_in).await {
                    Ok(session) => state.connectivity.set(ConnectionState::Connected(Arc::new(session))),
                    Err(failure) => return failure,
                }
            }
        }
    }
}

/// Completes when the connection has ended, has gone silent, or leads to the wrong server. Until
/// then, keeps renewing the login and the AOF signature.
async fn until_unusable(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Fault {
    let ping = || async {
        // A closed connection is reported separately, with its cause.
        let _ = read_clock(state, connection).await;
        Ok(())
    };
    let ping_anew = || boxed(reacts_anew(&state.dialer, config));
    let silent = until_silent(
        &*state.env,
        &state.config.server.access,
        &state.ttls,
        || connection.has_pending(),
        || connection.replies(),
        (ping, ping_anew),
    );
    let auth = |arguments| connection.command("AUTH", arguments);

    tokio::select! {
        biased;
        why = connection.ended() => why,
        why = silent => why,
        why = sentinel::watch(state, config) => why,
        why = boxed(until_moved(state, config, connection)) => why,
        never = aof::keep_signed(state) => never,
        never = login::stay_logged_in(&state.dialer, config, valid_for, auth) => never,
    }
}
