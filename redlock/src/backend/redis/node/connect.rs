//! Runs one connection of a node: opens it, checks its server, publishes its sessions, and ends it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, FutureExt as _, OptionFuture, select, try_join};

use super::address_check::require_one_master;
use super::errors::{explain_failed_handshake, explain_failed_open};
use super::route_check::OpenRoute;
use crate::backend::connection::dial::switches::Watched;
use crate::backend::connection::reconnect::{ConnectionState, ControlRequest};
use crate::backend::connection::silence::until_silent;
use crate::backend::fault::Fault;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::backend::redis::session::failover::Failover;
use crate::backend::redis::session::handshake::set_up;
use crate::backend::redis::session::server_reads::read_clock;
use crate::backend::redis::session::state::{NodeState, Session};
use crate::backend::redis::session::{aof, script_loading};
use crate::backend::redis::transport::connection::{self, Peer};
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::backend::redis::transport::login;
use crate::compact::boxed;
use crate::id::Incarnation;
use crate::node::NodeErrorKind;

/// Finds the master and uses it. Returns the failure that ended the attempt or its connection.
pub(super) async fn use_master(state: &Arc<NodeState>, failover: Option<&dyn Failover>) -> Fault {
    let Some(failover) = failover else { return boxed(connect_and_serve(state, None, &state.config)).await };

    let master = match failover.find_master(&state.config).await {
        Ok(master) => master,
        Err(failure) => return failure,
    };
    let failure = boxed(connect_and_serve(state, Some(failover), &master)).await;
    failover.explain(failure, &master)
}

async fn connect_and_serve(
    state: &Arc<NodeState>,
    failover: Option<&dyn Failover>,
    config: &RedisConfig,
) -> Fault {
    let connected = connect(state, failover, config).await;
    state.has_failed.store(connected.is_err(), Ordering::Relaxed);
    let Connected { guard, session, valid_for } = match connected {
        Ok(connected) => connected,
        Err(failure) => return acl::with_rule(failure, &state.config),
    };

    state.dialer.on_accepted();
    state.connectivity.set(ConnectionState::Connected(Arc::new(session)));

    let connection = &guard.connection;
    let route = OpenRoute { state, config, connection };
    let serve = boxed(serve(&route, failover, valid_for));

    // Without the restart guard, the server may be a service with several proxies that each have
    // their own id.
    let is_watched = state.config.restart_guard && failover.is_none();
    let NodeState { dialer, ttls, telemetry, connectivity, .. } = &**state;
    let watched = Watched { dialer, ttls, telemetry, state: connectivity };
    let failure = boxed(watched.serve(is_watched.then_some(&route), serve)).await;

    // Close the connection before its state changes, so that no request is left waiting on it.
    connection.close(failure.clone());
    failure
}

/// A new connection with its first session.
struct Connected {
    guard: ConnectionGuard,
    session: Session,
    /// How long the login's token is valid.
    valid_for: Option<Duration>,
}

async fn connect(
    state: &Arc<NodeState>,
    failover: Option<&dyn Failover>,
    config: &RedisConfig,
) -> Result<Connected, Fault> {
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

    let mut identification = None;
    let handshake = boxed(async {
        guard.verify_protocol(&state.dialer, credentials.as_ref()).await?;
        let login = guard.log_in(&state.dialer, credentials.as_ref());

        let identify = OptionFuture::from(failover.map(|failover| failover.identify(&guard.connection)));
        let (session, reply) =
            try_join(set_up(state, config, &guard.connection, login), identify.map(Ok)).await?;
        identification = reply.flatten();
        Ok(session)
    });

    // A server that is announced is compared with its description instead, by `verify`.
    let session = match failover {
        None => boxed(require_one_master(state, &guard.connection, credentials.as_ref(), handshake)).await,
        Some(_) => handshake.await,
    };
    let session = session.map_err(|failure| explain_failed_handshake(failure, config, &guard.connection))?;

    verify_process(state, &session).await?;
    if let Some(failover) = failover {
        failover.verify(&session, identification).await?;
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

/// Sets up a new session whenever one is requested, until the connection must end. Returns the
/// reason.
async fn serve(route: &OpenRoute<'_>, failover: Option<&dyn Failover>, valid_for: Option<Duration>) -> Fault {
    let OpenRoute { state, config, connection } = *route;
    let mut unusable = boxed(until_unusable(route, failover, valid_for));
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
    route: &OpenRoute<'_>,
    failover: Option<&dyn Failover>,
    valid_for: Option<Duration>,
) -> Fault {
    let OpenRoute { state, config, connection } = *route;
    let ping = || async {
        // A closed connection is reported separately, with its cause.
        let _ = read_clock(state, connection).await;
        Ok(())
    };
    let ping_anew = || boxed(connection::reacts_anew(&state.dialer, config));
    let silent = until_silent(
        &*state.env,
        &state.config.server.access,
        &state.ttls,
        || connection.has_pending(),
        || connection.replies(),
        (ping, ping_anew),
    );
    let auth = |arguments| connection.command("AUTH", arguments);
    let replaced = OptionFuture::from(failover.map(|failover| failover.until_replaced(config)));

    tokio::select! {
        biased;
        why = connection.ended() => why,
        why = silent => why,
        Some(why) = replaced => why,
        why = boxed(route.until_moved()) => why,
        never = aof::keep_signed(state) => never,
        never = login::stay_logged_in(&state.dialer, config, valid_for, auth) => never,
    }
}
