//! Reads a server's clock, ids and settings, during the handshake and later.

use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use futures::future::{BoxFuture, join};

use super::state::NodeState;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::transport::connection::Connection;
use crate::compact::join_all;
use crate::node::ClockReading;

/// Reads the server's clock, even if the connection has reached its limit of pending requests.
pub(crate) async fn read_clock(state: &NodeState, connection: &Connection) -> Result<ClockReading, Fault> {
    let (reading, _) = read_time(state, connection).await?;
    Ok(reading)
}

/// Like [`read_clock`], and also returns the time that the server reported, in microseconds.
pub(crate) fn read_time<'a>(
    state: &'a NodeState,
    connection: &'a Connection,
) -> BoxFuture<'a, Result<(ClockReading, u64), Fault>> {
    Box::pin(async move {
        let sent = state.env.now();
        let frame = connection.call_unbounded("TIME", Vec::new()).await.of_command("TIME", false)?;
        let micros = reply::time(&frame).ok_or_else(|| not_redis("its reply to TIME is malformed"))?;
        state.sample(micros, sent);
        Ok((ClockReading::new(micros, sent, state.env.now()), micros))
    })
}

/// Reads the server's identity. Fails if it cannot be a node.
pub(crate) fn read_server(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Server, Fault>> {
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

/// The replies to `CONFIG GET`, by the name of the setting.
pub(crate) struct SettingReplies(Vec<(&'static str, Result<Resp3Frame, Fault>)>);

impl SettingReplies {
    /// Sends one command for each setting, because Redis 6 accepts only one name. All of them are
    /// sent at the first poll.
    pub(crate) fn read<'a>(connection: &'a Connection, names: Vec<&'static str>) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            let read = |&name: &&'static str| connection.command("CONFIG", vec!["GET".into(), name.into()]);
            let replies = join_all(names.iter().map(read)).await;
            Self(names.into_iter().zip(replies).collect())
        })
    }

    pub(crate) fn get(&self, name: &str) -> Result<&Resp3Frame, Fault> {
        let entry = self.0.iter().find(|(known, _)| *known == name);
        debug_assert!(entry.is_some(), "the setting {name} was not requested");

        let Some((_, reply)) = entry else { return Err(not_redis("a setting was not requested")) };
        reply.as_ref().map_err(Fault::clone)
    }
}

/// The text of a reply to INFO.
pub(crate) fn info_text(frame: &Resp3Frame) -> Result<&str, Fault> {
    reply::text(frame).ok_or_else(|| not_redis("its reply to INFO is not text"))
}
