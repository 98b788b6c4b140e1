//! Reads and replaces the roster, which is one string key.

use std::sync::Arc;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;

use super::script_loading;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::keys;
use crate::backend::redis::transport::connection::Connection;
use crate::node::{Effect, NodeErrorKind};

/// The stored roster. `None` if the user may not read it, which preflight reports.
pub(crate) fn read(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Option<Vec<u8>>, Fault>> {
    Box::pin(async move {
        match connection.command("GET", vec![keys::ROSTER.into()]).await {
            Ok(frame) => text(frame).map(Some),
            Err(failure) if failure.kind == NodeErrorKind::WrongType => Ok(Some(Vec::new())),
            Err(failure) if failure.kind == NodeErrorKind::Denied => Ok(None),
            Err(failure) => Err(failure),
        }
    })
}

/// Stores `new` if the roster is still `expected`. Returns the roster that is stored afterwards.
pub(crate) async fn swap(
    connection: &Arc<Connection>,
    expected: &[u8],
    new: &[u8],
) -> Result<Vec<u8>, Fault> {
    // The roster rarely changes, so its script is loaded on demand.
    let hash =
        script_loading::load(connection, include_str!("../codec/scripts/roster.lua").to_owned()).await?;
    let arguments = vec![
        hash.into(),
        2.into(),
        keys::ROSTER.into(),
        keys::AUXILIARY_LEAD.into(),
        Value::from(expected),
        Value::from(new),
    ];
    let reply = connection.command("EVALSHA", arguments).await;
    text(reply.map_err(|failure| failure.with_effect(Effect::Unknown))?)
}

fn text(frame: Resp3Frame) -> Result<Vec<u8>, Fault> {
    match frame {
        Resp3Frame::Null => Ok(Vec::new()),
        Resp3Frame::BlobString { data, .. } => Ok(data.to_vec()),
        _ => Err(not_redis("the roster in its reply is not a string")),
    }
}
