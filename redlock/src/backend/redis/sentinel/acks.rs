//! Makes the master ask its replicas for an acknowledgement now. By themselves they send one each second.
//!
//! Only `WAIT` does that, and it blocks its connection. So it gets a second connection, from the first renewal on.
//! The count in its reply is not used: the [checks](super::confirm) read the acknowledged offsets.

use std::convert::Infallible;
use std::time::Duration;

use fred::types::Value;

use super::query_timeout;
use super::warnings::{Cause, warn};
use crate::backend::common::failure::Failure;
use crate::backend::common::task::{sleep, within};
use crate::backend::redis::codec::failure::is_for;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::session::script_loading;
use crate::backend::redis::session::state::Core;
use crate::backend::redis::transport::connection_guard::Opened;
use crate::backend::redis::transport::login;
use crate::node::NodeErrorKind;
use crate::protocol::safety::failover::MAX_REPLICAS;

/// The pause after a new connection has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The arguments of `WAIT`. The master asks its replicas only if too few are up to date, so the count is never
/// reached. The timeout is the shortest one.
pub(super) fn wait_arguments() -> Vec<Value> {
    vec![(MAX_REPLICAS + 1).to_string().into(), "1".into()]
}

/// Requests acknowledgements whenever a renewal waits for them.
pub(super) async fn request_on_demand(core: &Core, master: &RedisConfig) -> Infallible {
    let mut kept: Option<Opened> = None;
    loop {
        core.failover.acks_due.notified().await;
        if core.failover.master().refuses_wait {
            continue;
        }

        // The server may have closed an idle connection, or its login may have expired. A new one mends both.
        if let Some(opened) = kept.take()
            && send_wait(core, &opened).await.is_ok()
        {
            kept = Some(opened);
            continue;
        }

        kept = request_on_new_connection(core, master).await;
        if kept.is_none() {
            sleep(&*core.env, RETRY_PAUSE).await;
        }
    }
}

/// Requests acknowledgements once. Returns the connection, or warns of the failure.
pub(super) async fn request_on_new_connection(core: &Core, master: &RedisConfig) -> Option<Opened> {
    let failure = match Box::pin(connect_and_send_wait(core, master)).await {
        Ok(opened) => return Some(opened),
        Err(failure) => failure,
    };

    if is_for(&failure.detail, "NOPERM") {
        give_up(core, Cause::WaitDenied);
    } else if failure.kind == NodeErrorKind::Unsupported {
        give_up(core, Cause::WaitFails(failure.detail));
    } else {
        warn(core, Cause::WaitFails(failure.detail));
    }
    None
}

/// Sends no further `WAIT` until the next reconnect. Each denied one would leave an entry in the `ACL LOG`.
pub(super) fn give_up(core: &Core, cause: Cause) {
    core.failover.master().refuses_wait = true;
    warn(core, cause);
}

async fn connect_and_send_wait(core: &Core, master: &RedisConfig) -> Result<Opened, Failure> {
    let credentials = login::credentials(&core.dialer, master).await?;
    let opened = Opened::open(&core.dialer, master, credentials.as_ref()).await?;

    send_wait(core, &opened).await?;
    Ok(opened)
}

async fn send_wait(core: &Core, opened: &Opened) -> Result<(), Failure> {
    // The connection of the votes keeps that script loaded.
    script_loading::expect_echo(&opened.connection);

    let timeout = query_timeout(core);
    match within(&*core.env, timeout, opened.connection.command("WAIT", wait_arguments())).await {
        Some(reply) => reply.map(drop),
        None => Err(Failure::new(NodeErrorKind::Timeout, format!("no reply within {timeout:.1?}"))),
    }
}
