//! Keeps a marker valid when the ids of its server have changed but no data was lost.

use std::sync::Arc;
use std::time::Duration;

use super::connection::Connection;
use super::identity::{Server, field};
use super::link::{Core, Marker};
use super::loading;
use super::marking::arguments;
use super::scripts::{Guard, Script};
use super::{log, reply, roster};
use crate::backend::common::failure::Failure;
use crate::backend::common::marker_text::{self, Text};
use crate::id::Roster;

/// Writes the server's present ids into its marker. The incarnation stays, so all clients go on with it. Also
/// notes whether the server writes every change to disk before it replies. Says whether the marker must be
/// read again.
pub(super) async fn carry_over(
    core: &Core,
    connection: &Arc<Connection>,
    server: &Server,
    marker: &Marker,
    durable: bool,
) -> Result<bool, Failure> {
    let trust_aof = core.config.trust_aof;
    let (stored, text, durable) = match marker {
        Marker::Unmarked { stored, earlier: Some(text) } => {
            if text.process == server.run_id {
                if may_have_followed(connection, server, text.marker.charter.max_ttl).await? {
                    return Ok(false);
                }
            } else if !durable
                || !text.durable
                || server.was_promoted
                || is_copy(core, connection, text).await?
            {
                return Ok(false);
            } else if !log::is_replayed(connection, text).await? {
                // Another client may have been first. The signature is removed when the marker has been
                // changed.
                return Ok(true);
            }
            (stored, text, if trust_aof { durable } else { text.durable })
        }
        Marker::Marked { stored, text } if trust_aof && text.durable != durable => (stored, text, durable),
        _ => return Ok(false),
    };
    let mark = server.bind(Script::Mark.render(&server.run_id, Guard::of(marker), &core.protections));
    let hash = loading::load(connection, mark).await?;
    let texts = [
        stored.clone(),
        marker_text::head(text.marker.incarnation, &text.marker.charter),
        text.born.to_string(),
        text.marker.until.to_string(),
        "0".to_owned(),
        marker_text::floor(text.marker.floor),
        marker_text::tail(durable, &server.run_id, &server.history),
        String::new(),
    ];
    connection.command("EVALSHA", arguments(hash, texts)).await.map(|_| true)
}

/// Whether the server has a member's data under an address that its roster lacks. The member may still be running.
async fn is_copy(core: &Core, connection: &Arc<Connection>, marker: &Text) -> Result<bool, Failure> {
    let stored = roster::read(connection).await?.and_then(|text| Roster::parse(&text));
    let own = stored.filter(|roster| roster.fleet == marker.marker.charter.fleet);
    Ok(core.protections.roster() && own.is_some_and(|roster| roster.excludes(&core.config.address())))
}

/// Whether this process may have been a replica within the last `max_ttl`, and so may have replaced its data.
///
/// `master_replid` changes in that case. It also changes when a first replica attaches, as every backup does,
/// and some time after the last one has left.
async fn may_have_followed(
    connection: &Arc<Connection>,
    server: &Server,
    max_ttl: Duration,
) -> Result<bool, Failure> {
    if server.was_promoted {
        return Ok(true);
    }
    let stats = connection.command("INFO", vec!["stats".into()]).await?;
    let received = reply::text(&stats).and_then(|stats| field(stats, "total_net_repl_input_bytes"));
    if let Some(bytes) = received {
        return Ok(bytes != "0");
    }
    // Redis 6 does not count these bytes. It forgets the id of a former master `repl-backlog-ttl` after its
    // last replica has left (0: never).
    let ttl = match connection.command("CONFIG", vec!["GET".into(), "repl-backlog-ttl".into()]).await {
        Ok(frame) => reply::second(&frame).and_then(|seconds| seconds.parse().ok()),
        Err(failure) if failure.kind.is_transient() => return Err(failure),
        Err(_) => None,
    };
    // Twice the time covers any drift of the clocks.
    Ok(ttl.is_none_or(|seconds| seconds != 0 && Duration::from_secs(seconds) < max_ttl.saturating_mul(2)))
}
