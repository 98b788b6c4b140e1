//! Reads a server's clock and ids, during the handshake and later.

use std::sync::Arc;

use futures::future::{BoxFuture, join};

use super::state::NodeState;
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::transport::connection::Connection;
use crate::node::ClockReading;

/// Reads the server's clock, however many requests wait.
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

/// Reads who the server is, and whether it can be a node.
pub(crate) fn read_server(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Server, Failure>> {
    Box::pin(async move {
        let (server, replication) = join(
            connection.command("INFO", vec!["server".into()]),
            connection.command("INFO", vec!["replication".into()]),
        )
        .await;
        let (server, replication) = (server?, replication?);
        let text = |frame| reply::text(frame).ok_or_else(|| not_redis("its reply to INFO is not text"));
        Server::from_info(text(&server)?, text(&replication)?)
    })
}
