//! Keeps a marker valid when the ids of its server have changed but no data was lost.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};

use super::handshake::Facts;
use super::load_timeout::with_load_timeout;
use super::marker::{self, Marker, MarkerUpdate};
use super::script_loading::Bundle;
use super::state::NodeState;
use super::{aof, script_loading};
use crate::backend::fault::Fault;
use crate::backend::marker::marker_text::{self, Text};
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::scripts::Script;
use crate::backend::redis::codec::server_info::{Server, has_replicated, were_statistics_reset};
use crate::backend::redis::transport::connection::Connection;
use crate::protocol::safety::aof::AofVerdict;
use crate::protocol::safety::marker_change::QuarantineTimes;

/// Updates the marker with the server's current ids, if the server has kept its data. The
/// incarnation stays the same, so there is no quarantine. With `trustAof`, also records whether the
/// server syncs each write.
///
/// Returns the marker that is stored afterwards. On a full server, that can be
/// [the old one](must_keep_text).
pub(crate) fn carry_over<'a>(
    state: &'a NodeState,
    connection: &'a Arc<Connection>,
    facts: &'a Facts,
) -> BoxFuture<'a, Result<Marker, Fault>> {
    Box::pin(async move {
        let Facts { server, marker, .. } = facts;
        let text = match marker {
            Marker::Unmarked { earlier: Some(text), stored } => {
                let check = has_kept_data(state, connection, facts, text);
                let is_intact = state.dialer.timed("the check for lost data", check).await?;
                if !is_intact {
                    // Read the marker again. Another client may have passed the check, updated the
                    // marker, and then removed the signature.
                    let read = marker::read(connection, server);
                    return state.dialer.timed("the read of the marker", read).await;
                }

                if must_keep_text(state, connection, facts, text).await? {
                    return Ok(Marker::Marked { stored: stored.clone(), text: text.clone() });
                }
                text
            }
            Marker::Marked { text, .. } if text.durable != is_synced(state, facts, text) => text,
            _ => return Ok(marker.clone()),
        };

        let update = update(state, connection, server, marker, text, is_synced(state, facts, text));
        state.dialer.timed("the update of the marker", update).await
    })
}

/// Whether the marker of a server that has kept its data must stay in use with its outdated
/// replication id.
///
/// The scripts contain the marker's text, and a full Valkey refuses to load new ones, so an update
/// would end every renewal. The old text is as safe as a new one, because only a session that has
/// checked for lost data accepts it. A later session updates it once there is memory again.
async fn must_keep_text(
    state: &NodeState,
    connection: &Connection,
    facts: &Facts,
    text: &Text,
) -> Result<bool, Fault> {
    let server = &facts.server;

    // Another process has no scripts for the old text, and a wrong claim to be synced must not stay.
    if text.process != server.run_id || text.durable != is_synced(state, facts, text) {
        return Ok(false);
    }

    let head = marker_text::head(text.marker.incarnation, &text.marker.node_set);
    let floor = marker_text::floor(text.marker.floor);
    let tail = marker_text::tail(text.durable, &server.run_id, &server.history);
    let updated = format!("{head} {} {} {floor} {tail}", text.born, text.marker.until);

    // Load all of the new scripts first, because they may be what fills the server.
    let bundle = Bundle::new(state, server, &marker::compare(updated, &server.run_id, &server.history));
    let is_loaded = with_load_timeout(state, Box::pin(bundle.preload(connection))).await?;
    Ok(!is_loaded)
}

/// Whether the marker should state that each write is synced. Only a client with `trustAof` has
/// read the settings.
fn is_synced(state: &NodeState, facts: &Facts, text: &Text) -> bool {
    if state.config.trust_aof { facts.aof.is_synced() } else { text.durable }
}

/// Whether the server still has every lock that it granted under the `earlier` marker.
async fn has_kept_data(
    state: &NodeState,
    connection: &Arc<Connection>,
    facts: &Facts,
    earlier: &Text,
) -> Result<bool, Fault> {
    let server = &facts.server;

    // Without a restart, only replication can have replaced the data.
    if earlier.process == server.run_id {
        let may_be_replaced = may_have_followed(connection, server, earlier.marker.node_set.max_ttl).await?;
        return Ok(!may_be_replaced);
    }

    // After a restart, only the AOF can prove that the data survived, and it is only checked with
    // `trustAof`.
    if !state.config.trust_aof {
        return Ok(false);
    }

    let replay = match facts.replay.clone() {
        Some(replay) => replay,
        None => aof::read_replay(connection).await,
    };
    let verdict = aof::judge_restart(state, server, earlier, facts.aof, replay?);
    Ok(verdict == AofVerdict::Trusted)
}

/// Stores `text` with the server's current ids, unless the marker has changed since it was read.
/// Returns the marker that is stored afterwards.
async fn update(
    state: &NodeState,
    connection: &Arc<Connection>,
    server: &Server,
    marker: &Marker,
    text: &Text,
    is_synced: bool,
) -> Result<Marker, Fault> {
    let script = server.bind(Script::Mark.render(&server.run_id, marker, &state.protections));
    let update = MarkerUpdate {
        expected: marker.stored().cloned().unwrap_or_default(),
        head: marker_text::head(text.marker.incarnation, &text.marker.node_set),
        times: QuarantineTimes::Fixed { start: text.born, end: text.marker.until },
        floor: text.marker.floor,
        tail: marker_text::tail(is_synced, &server.run_id, &server.history),
        not_before: None,
    };

    // Another client may have updated the marker first, so read it back in the same pipeline.
    let call = |hash| join(connection.call_numbered(update.call(&hash)), marker::read(connection, server));
    let (updated, stored) = script_loading::load_and_call(connection, script, call).await?;
    updated.of_command("EVALSHA", false)?;
    stored
}

/// Whether this process may have been a replica within the last `max_ttl`, and so may have replaced
/// its data.
///
/// That would change `master_replid`, but a changed id is not proof. It also changes when the first
/// replica attaches, which every backup does, and some time after the last one has left.
///
/// One case is missed: the server was a replica, `CONFIG RESETSTAT` has run since, and
/// `repl-backlog-ttl` is both unreadable and shorter than `max_ttl`.
async fn may_have_followed(
    connection: &Arc<Connection>,
    server: &Server,
    max_ttl: Duration,
) -> Result<bool, Fault> {
    if server.was_promoted {
        return Ok(true);
    }

    let info = connection.command("INFO", vec!["all".into()]).await?;
    let info = reply::text(&info).unwrap_or_default();
    if let Some(has_replicated) = has_replicated(info) {
        return Ok(has_replicated);
    }

    // Without a count of the received bytes, we must rely on `was_promoted`. But the server forgets
    // its former master's id once it has had no replicas for `repl-backlog-ttl`, so that setting
    // must be long enough.
    let backlog_ttl = match connection.command("CONFIG", vec!["GET".into(), "repl-backlog-ttl".into()]).await
    {
        Ok(frame) => reply::config_value(&frame).and_then(|seconds| seconds.parse().ok()),
        Err(failure) if failure.kind.is_transient() => return Err(failure),
        Err(_) => None,
    };

    match backlog_ttl {
        // Assume the default of an hour after a reset of the statistics. Otherwise, one reset would
        // make every later backup cause a quarantine.
        None => Ok(!were_statistics_reset(info)),
        // 0 means that the id is never forgotten, so `was_promoted` would have revealed a former
        // master.
        Some(0) => Ok(false),
        // Require twice `max_ttl`, to allow for clock drift.
        Some(seconds) => Ok(Duration::from_secs(seconds) < max_ttl.saturating_mul(2)),
    }
}
