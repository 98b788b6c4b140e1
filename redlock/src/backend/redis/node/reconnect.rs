//! Keeps a node connected: one task per node that connects, watches the connection, and connects again.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, join, pending, select};

use crate::backend::common::dial::{Dialer, gets_reaction};
use crate::backend::common::failure::Failure;
use crate::backend::common::reconnect::{ConnectionState, ControlRequest, confirm_unmatched, keep_connected};
use crate::backend::common::silence::until_silent;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::sentinel;
use crate::backend::redis::session::handshake::set_up;
use crate::backend::redis::session::server_reads::{read_clock, read_server};
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::session::{aof, script_loading};
use crate::backend::redis::transport::connection::{self, Connection, Peer};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::redis::transport::login;
use crate::env::lock;
use crate::node::NodeErrorKind;

/// Runs until the node is dropped.
pub(crate) async fn run(state: Arc<NodeState>) {
    let timeout = state.config.access.connect_timeout;
    let connection =
        || async { state.dialer.on_failure(confirm_unmatched(|| Box::pin(connect_and_serve(&state))).await) };
    let connected = keep_connected(&*state.env, timeout, &state.telemetry, &state.connectivity, connection);
    join(connected, sentinel::confirm_grants(&state)).await;
}

/// Opens a connection and serves it. Returns the failure that ended it.
async fn connect_and_serve(state: &Arc<NodeState>) -> Failure {
    let config = match sentinel::find(state).await {
        Ok(config) => config,
        Err(failure) => return failure,
    };
    if state.config.topology != Topology::Fixed {
        lock(&state.clock).begin_anew();
    }
    let opened = async {
        let credentials = login::credentials(&state.dialer, &config).await?;
        let (connection, reader) = connection::open(&config, &state.dialer).await.map_err(|failure| {
            // Another store has another default port.
            let is_other_port =
                config.port == RedisConfig::DEFAULT_PORT && config.access.likely_scheme != Some("rediss");
            if is_other_port { config.access.advise_scheme(failure) } else { failure }
        })?;
        state.connectivity.on_opened();
        script_loading::expect_echo(&connection);
        if !state.protections.reply_id() {
            connection.trust_order();
        }
        let noted = Arc::clone(state);
        let opened = ConnectionGuard::start(&state.dialer, connection, reader, move |micros, sent| {
            noted.sample(micros, sent)
        });
        let session = async {
            opened.verify_protocol(&state.dialer).await?;
            let login = opened.log_in(&state.dialer, credentials.as_ref());
            set_up(state, &config, &opened.connection, login).await
        };
        let session = session.await.map_err(|failure| match opened.connection.end() {
            // The reader's error explains the missing reply more precisely.
            Some(why) if failure.kind == NodeErrorKind::Unreachable => why.clone(),
            _ => failure,
        });
        let session = session.map_err(|failure| match opened.connection.replies() {
            0 => config.access.advise_scheme(failure),
            _ => failure,
        })?;
        if credentials.is_some() {
            opened.connection.on_login();
        }
        Ok((opened, session, credentials.and_then(|credentials| credentials.valid_for)))
    };
    let opened = opened.await;
    state.has_failed.store(opened.is_err(), Ordering::Relaxed);
    let mut failure = match opened {
        Ok((opened, session, valid_for)) => {
            state.dialer.on_accepted();
            state.connectivity.set(ConnectionState::Connected(Arc::new(session)));
            let _up = state.telemetry.up();
            let failure = serve(state, &config, &opened.connection, valid_for).await;
            // The connection is closed before its state changes, so that nobody waits on it.
            opened.connection.close(failure.clone());
            failure
        }
        Err(failure) => acl::with_rule(failure, &state.config),
    };
    if state.config.topology != Topology::Fixed {
        failure.detail = format!("master {}: {}", config.address(), failure.detail);
    }
    failure
}

/// Completes when the host name means another server than the one of this connection.
async fn until_moved(state: &NodeState, config: &RedisConfig, connection: &Connection) -> Failure {
    #[cfg_attr(windows, expect(irrefutable_let_patterns, reason = "no Unix sockets"))]
    let Peer::Tcp(address) = connection.peer else { return pending().await };
    let is_same = |addresses| is_current_server(state, config, addresses);
    state.dialer.until_moved(&config.endpoint(), vec![address], is_same).await
}

async fn is_current_server(
    state: &NodeState,
    config: &RedisConfig,
    addresses: Vec<SocketAddr>,
) -> Result<bool, Failure> {
    let credentials = login::credentials(&state.dialer, config).await?;
    let (opened, _) =
        ConnectionGuard::connect(&state.dialer, &config.endpoint(), addresses, credentials.as_ref()).await?;
    let server = read_server(&opened.connection).await?;
    // Servers without ids all look the same.
    Ok(server.missing_id().is_none()
        && state.connectivity.now().session().is_some_and(|session| session.server.is_same(&server)))
}

/// Whether a new connection to the server of `config` gets a reply or is refused.
async fn reacts_anew(dialer: &Dialer, config: &RedisConfig) -> bool {
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    let opened = connection::open_stream(config, dialer).await;
    gets_reaction(opened.map(|(stream, _)| stream), PING).await
}

/// Lets the connection to the server of `config` be used until it ends; returns why it did.
async fn serve(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Failure {
    let ping = || async {
        // A closed connection is reported separately, with its cause.
        let _ = read_clock(state, connection).await;
        Ok(())
    };
    let ping_anew = || reacts_anew(&state.dialer, config);
    let (has_waiting, replies) = (|| connection.has_pending(), || connection.replies());
    let auth = |arguments| connection.command("AUTH", arguments);
    let mut reason = Box::pin(async {
        tokio::select! {
            biased;
            why = connection.ended() => why,
            why = until_silent(&*state.env, &state.config.access, &state.ttls, has_waiting, replies, (ping, ping_anew)) => why,
            why = sentinel::watch(state, config) => why,
            why = until_moved(state, config, connection) => why,
            never = aof::keep_signed(state) => match never {},
            never = login::stay_logged_in(&state.dialer, config, valid_for, auth) => match never {},
        }
    });
    loop {
        match select(std::pin::pin!(connection.control.next()), &mut reason).await {
            Either::Left((ControlRequest::Close, _)) => {
                let detail = "the connection was closed after a malformed reply";
                return Failure::new(NodeErrorKind::Protocol, detail);
            }
            Either::Left((ControlRequest::SetUp, _)) => {
                match set_up(state, config, connection, Box::pin(async { Ok(()) })).await {
                    Ok(session) => state.connectivity.set(ConnectionState::Connected(Arc::new(session))),
                    Err(failure) => return failure,
                }
            }
            Either::Right((reason, _)) => return reason,
        }
    }
}
