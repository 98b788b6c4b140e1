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
use crate::backend::redis::session::server_reads::{judge, read_clock};
use crate::backend::redis::session::state::Core;
use crate::backend::redis::session::{aof, script_loading};
use crate::backend::redis::transport::connection::{self, Connection, Peer};
use crate::backend::redis::transport::connection_guard::Opened;
use crate::backend::redis::transport::login;
use crate::env::lock;
use crate::node::NodeErrorKind;

/// Runs until the node is dropped.
pub(crate) async fn keep(core: Arc<Core>) {
    let timeout = core.config.access.connect_timeout;
    let connection = || async { core.dialer.on_failure(confirm_unmatched(|| Box::pin(live(&core))).await) };
    let connected = keep_connected(&*core.env, timeout, &core.telemetry, &core.state, connection);
    join(connected, sentinel::confirm_grants(&core)).await;
}

/// Opens a connection and serves it. Returns the failure that ended it.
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
            if is_other_port { config.access.advise_scheme(failure) } else { failure }
        })?;
        core.state.on_opened();
        script_loading::expect_echo(&connection);
        if !core.protections.reply_id() {
            connection.trust_order();
        }
        let noted = Arc::clone(core);
        let opened =
            Opened::start(&core.dialer, connection, reader, move |micros, sent| noted.sample(micros, sent));
        let session = async {
            opened.verify_protocol(&core.dialer).await?;
            let login = opened.log_in(&core.dialer, credentials.as_ref());
            set_up(core, &config, &opened.connection, login).await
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
    core.has_failed.store(opened.is_err(), Ordering::Relaxed);
    let mut failure = match opened {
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

/// Whether a new connection to the server of `config` gets a reply or is refused.
async fn reacts_anew(dialer: &Dialer, config: &RedisConfig) -> bool {
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    let opened = connection::open_stream(config, dialer).await;
    gets_reaction(opened.map(|(stream, _)| stream), PING).await
}

/// Lets the connection to the server of `config` be used until it ends; returns why it did.
async fn watch_over(
    core: &Core,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    valid_for: Option<Duration>,
) -> Failure {
    let ping = || async {
        // A closed connection is reported separately, with its cause.
        let _ = read_clock(core, connection).await;
        Ok(())
    };
    let ping_anew = || reacts_anew(&core.dialer, config);
    let (has_waiting, replies) = (|| connection.is_waited_for(), || connection.replies());
    let auth = |arguments| connection.command("AUTH", arguments);
    let mut reason = Box::pin(async {
        tokio::select! {
            biased;
            why = connection.ended() => why,
            why = until_silent(&*core.env, &core.config.access, &core.ttls, has_waiting, replies, (ping, ping_anew)) => why,
            why = sentinel::watch(core, config) => why,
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
                match set_up(core, config, connection, Box::pin(async { Ok(()) })).await {
                    Ok(session) => core.state.set(ConnectionState::Connected(Arc::new(session))),
                    Err(failure) => return failure,
                }
            }
            Either::Right((reason, _)) => return reason,
        }
    }
}
