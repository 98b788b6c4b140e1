//! Reads a server's clock and ids, during the handshake and later.

use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use futures::future::{BoxFuture, join};

use super::state::NodeState;
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::transport::connection::Connection;
use crate::node::ClockReading;

/// Reads the server's clock, even if the connection has reached its limit of pending requests.
pub(crate) fn read_clock<'a>(
    state: &'a NodeState,
    connection: &'a Connection,
) -> BoxFuture<'a, Result<ClockReading, Failure>> {
    Box::pin(async move {
        let sent = state.env.now();
        let frame = connection.call_unbounded("TIME", Vec::new()).await.of_command("TIME", false)?;
        let micros = reply::time(&frame).ok_or_else(|| not_redis("its reply to TIME is malformed"))?;
        state.sample(micros, sent);
        Ok(ClockReading::new(micros, sent, state.env.now()))
    })
}

/// Reads the server's identity. Fails if it cannot be a node.
pub(crate) fn read_server(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Server, Failure>> {
    Box::pin(async move {
        let (server, replication) = join(
            connection.command("INFO", vec!["server".into()]),
            connection.command("INFO", vec!["replication".into()]),
        )
        .await;
        let server = server?;
        let replication = replication?;

        Server::from_info(info_text(&server)?, info_text(&replication)?)
    })
}

/// The text of a reply to INFO.
pub(crate) fn info_text(frame: &Resp3Frame) -> Result<&str, Failure> {
    reply::text(frame).ok_or_else(|| not_redis("its reply to INFO is not text"))
}
