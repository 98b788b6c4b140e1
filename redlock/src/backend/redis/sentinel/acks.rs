//! Makes the master request an immediate acknowledgement from its replicas. On their own, they only
//! send one per second.
//!
//! `WAIT` is the only command that does this. It blocks its connection, so it uses a second one,
//! which is opened at the first renewal. The count that `WAIT` returns is ignored, because the
//! [checks](super::confirm) read the acknowledged offsets instead.

use std::time::Duration;

use fred::types::Value;
use futures::future::BoxFuture;

use super::SentinelState;
use super::query_timeout;
use super::warnings::{Risk, warn};
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::session::script_loading;
use crate::backend::redis::transport::connection_guard::ConnectionGuard;
use crate::node::{Cause, NodeErrorKind};
use crate::protocol::safety::failover::MAX_REPLICAS;

/// The pause after a new connection has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a refused `WAIT`. It is below a minute, because the `ACL LOG` merges refusals
/// that are less than a minute apart into one entry.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);

/// The arguments of `WAIT`: a replica count that is never reached, and the shortest possible
/// timeout. The count must be that high, because the master only asks its replicas if too few of
/// them are up to date.
pub(super) fn wait_arguments() -> Vec<Value> {
    vec![(MAX_REPLICAS + 1).to_string().into(), "1".into()]
}

/// Requests acknowledgements whenever a renewal waits for them.
pub(super) async fn request_on_demand(state: &SentinelState, master: &RedisConfig) -> ! {
    let mut kept: Option<ConnectionGuard> = None;
    let mut attempted_at = state.node.env.now();
    loop {
        state.failover.acks_due.notified().await;

        let is_refused = state.failover.master().refuses_wait;
        if is_refused && state.node.env.now().saturating_since(attempted_at) < REFUSAL_PAUSE {
            continue;
        }
        attempted_at = state.node.env.now();

        // Try again, because the permission may have been granted in the meantime. If not, the
        // earlier warning still applies.
        if is_refused {
            kept = Box::pin(connect_and_send_wait(state, master)).await.ok();
            state.failover.master().refuses_wait = kept.is_none();
            continue;
        }

        // Try the existing connection first. If that fails, the server may have closed it as idle,
        // or its login may have expired. A new connection fixes both.
        if let Some(opened) = kept.take()
            && send_wait(state, &opened).await.is_ok()
        {
            kept = Some(opened);
            continue;
        }

        kept = request_on_new_connection(state, master).await;
        if kept.is_none() {
            sleep(&*state.node.env, RETRY_PAUSE).await;
        }
    }
}

/// Connects and requests acknowledgements once. Returns the connection, or logs a warning and
/// returns `None`.
pub(super) fn request_on_new_connection<'a>(
    state: &'a SentinelState,
    master: &'a RedisConfig,
) -> BoxFuture<'a, Option<ConnectionGuard>> {
    Box::pin(async move {
        let failure = match Box::pin(connect_and_send_wait(state, master)).await {
            Ok(opened) => return Some(opened),
            Err(failure) => failure,
        };

        if failure.cause == Cause::NoPermission {
            give_up(state, Risk::WaitDenied);
        } else if failure.kind == NodeErrorKind::Unsupported {
            give_up(state, Risk::WaitFails(failure.to_string()));
        } else {
            warn(state, Risk::WaitFails(failure.to_string()));
        }
        None
    })
}

/// Lets renewals proceed without waiting for acknowledgements, until a later `WAIT` succeeds.
pub(super) fn give_up(state: &SentinelState, cause: Risk) {
    state.failover.master().refuses_wait = true;
    warn(state, cause);
}

async fn connect_and_send_wait(
    state: &SentinelState,
    master: &RedisConfig,
) -> Result<ConnectionGuard, Fault> {
    let opened = ConnectionGuard::open(&state.node.dialer, master).await?;
    send_wait(state, &opened).await?;
    Ok(opened)
}

async fn send_wait(state: &SentinelState, opened: &ConnectionGuard) -> Result<(), Fault> {
    // The main connection keeps `echo.lua` loaded, so this one can rely on it.
    script_loading::expect_echo(&opened.connection);

    let timeout = query_timeout(state);
    match within(&*state.node.env, timeout, opened.connection.command("WAIT", wait_arguments())).await {
        Some(reply) => reply.map(drop),
        None => Err(Fault::not_applied(NodeErrorKind::Timeout, format!("no reply within {timeout:.1?}"))),
    }
}
