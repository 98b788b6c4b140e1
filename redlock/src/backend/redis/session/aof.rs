//! Signs a server's append only file (AOF), and collects the evidence for [`judge_aof`].
//!
//! The signature is a key that is written to the AOF alone. Replicas never get it, and it is deleted from memory at
//! once, so no snapshot has it. A replay brings it into memory, until a client signs again.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use futures::future::{BoxFuture, join4, pending};

use super::marker::Marker;
use super::roster;
use super::state::NodeState;
use crate::backend::common::failure::Failure;
use crate::backend::common::marker_text::Text;
use crate::backend::common::task::sleep;
use crate::backend::redis::codec::failure::{has_reason, not_redis};
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::codec::server_info::{Server, field, is_at_least};
use crate::backend::redis::codec::{keys, reply};
use crate::backend::redis::transport::connection::Connection;
use crate::id::Roster;
use crate::protocol::safety::aof::{AofEvidence, AofMode, AofSignature, AofVerdict, judge_aof};

const MIN_SIGN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_SIGN_INTERVAL: Duration = Duration::from_secs(10);

/// The number of bytes that a server may cut from a damaged AOF. Redis 7 and Valkey lack this setting.
pub(crate) const REPAIR_LIMIT: &str = "aof-load-corrupt-tail-max-size";

/// Whether this version confirms a write although its fsync has failed. Later ones exit.
pub(crate) fn ignores_failed_sync(version: &str) -> bool {
    !is_at_least(version, (6, 2))
}

/// A server's persistence settings.
pub(crate) struct Settings {
    is_synced: bool,
    repairs_itself: bool,
}

impl Settings {
    pub(crate) fn mode(&self, server: &Server) -> AofMode {
        match self {
            Self { is_synced: false, .. } => AofMode::Unsynced,
            _ if ignores_failed_sync(&server.version) => AofMode::IgnoresFailedSync,
            Self { repairs_itself: true, .. } => AofMode::RepairsItself,
            _ => AofMode::Durable,
        }
    }
}

pub(crate) fn read_settings(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Settings, Failure>> {
    Box::pin(async move {
        let get = |name: &'static str| async move {
            let frame = connection.command("CONFIG", vec!["GET".into(), name.into()]).await;
            frame.map_err(|failure| failure.about("trustAof needs to read the server's settings with CONFIG GET; allow that, or turn trustAof off"))
        };
        let (has_aof, fsync, pauses, repair_limit) =
            join4(get("appendonly"), get("appendfsync"), get("no-appendfsync-on-rewrite"), get(REPAIR_LIMIT))
                .await;
        let is_synced = reply::config_value(&has_aof?) == Some("yes")
        && reply::config_value(&fsync?) == Some("always")
        // With `yes` nothing is synced while the server writes a snapshot or rewrites its AOF.
        && reply::config_value(&pauses?) == Some("no");
        let repairs_itself =
            is_synced && !matches!(reply::texts(&repair_limit?).as_deref(), Some([] | [_, "0"]));
        Ok(Settings { is_synced, repairs_itself })
    })
}

pub(crate) fn script(server: &Server) -> String {
    server.bind(format!("-- redlock {}\n{}", server.run_id, include_str!("../codec/scripts/sign.lua")))
}

/// Names this process and its time in its AOF, if it is durable and has a valid marker.
///
/// Both keys are written in one transaction, like a lock and its counter. So a replay that drops locks drops the
/// signature too. A failure is harmless: without a signature, the next restart only costs a quarantine.
pub(crate) fn sign<'a>(
    connection: &'a Arc<Connection>,
    server: &'a Server,
    hashes: &'a Hashes,
    marker: &'a Marker,
    mode: AofMode,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        if mode != AofMode::Durable || marker.marker().is_none() {
            return Ok(());
        }
        let (hash, process) = (hashes.sign.clone(), server.run_id.as_str());
        let arguments = vec![
            hash.into(),
            2.into(),
            keys::LEGACY_SIGNATURE.into(),
            keys::SIGNATURE.into(),
            process.into(),
        ];
        connection.command("EVALSHA", arguments).await.map(drop)
    })
}

/// Repeats the signature, because it gets too old, and because a rewrite of the AOF drops it.
pub(crate) async fn keep_signed(state: &NodeState) -> Infallible {
    if !state.config.trust_aof {
        return pending().await;
    }
    let session = || state.connectivity.now().session().cloned();
    loop {
        let max_ttl = session().and_then(|session| Some(session.marker.marker()?.charter.max_ttl));
        let interval = max_ttl.unwrap_or_default() / 4;
        sleep(&*state.env, interval.clamp(MIN_SIGN_INTERVAL, MAX_SIGN_INTERVAL)).await;
        if let Some(session) = session()
            && let Err(failure) =
                sign(&session.connection, &session.server, &session.hashes, &session.marker, session.aof)
                    .await
            && has_reason(&failure.detail, "NOSCRIPT")
        {
            session.connection.on_missing_script();
        }
    }
}

/// The replies that show how a server has replayed its AOF.
#[derive(Clone)]
pub(crate) struct Replay {
    roster: Option<Vec<u8>>,
    signature: Resp3Frame,
    info: Resp3Frame,
    now: u64,
}

pub(crate) fn read_replay(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Replay, Failure>> {
    Box::pin(async move {
        let (roster, signature, info, time) = join4(
            roster::read(connection),
            connection.command("GET", vec![keys::SIGNATURE.into()]),
            connection.command("INFO", vec![]),
            connection.command("TIME", vec![]),
        )
        .await;
        let now = reply::time(&time?).ok_or_else(|| not_redis("its reply to TIME is malformed"))?;
        Ok(Replay { roster: roster?, signature: signature?, info: info?, now })
    })
}

/// Judges a server that has the marker of an earlier process.
pub(crate) fn judge_restart(
    state: &NodeState,
    server: &Server,
    earlier: &Text,
    mode: AofMode,
    replay: Replay,
) -> AofVerdict {
    let (Replay { roster, signature, info, now }, config) = (replay, earlier.marker.charter);
    let roster = roster.and_then(|text| Roster::parse(&text)).filter(|roster| roster.fleet == config.fleet);
    let evidence = AofEvidence {
        earlier_process: &earlier.process,
        was_synced: earlier.durable,
        max_ttl: config.max_ttl,
        mode,
        was_promoted: server.was_promoted,
        is_outside_roster: roster.is_some_and(|roster| roster.excludes(&state.config.address())),
        may_evict: reply::text(&info).is_none_or(may_evict),
        dropped_commands: reply::text(&info).and_then(dropped_commands),
        signature: reply::text(&signature).and_then(parse_signature),
        now,
    };
    judge_aof(&evidence, &state.protections)
}

/// The number of commands that failed while the server read its AOF. Some versions check the permissions of
/// the default user then, and drop every transaction that it may not run.
pub(crate) fn dropped_commands(info: &str) -> Option<u64> {
    field(info, "unexpected_error_replies")?.parse().ok()
}

fn may_evict(info: &str) -> bool {
    let is = |name, value| field(info, name) == Some(value);
    let keeps_keys = is("maxmemory_policy", "noeviction") || is("maxmemory", "0");
    !(keeps_keys && is("evicted_keys", "0"))
}

fn parse_signature(text: &str) -> Option<AofSignature<'_>> {
    let (process, signed_at) = text.split_once(' ')?;
    Some(AofSignature { process, signed_at: signed_at.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_needs_a_process_and_a_time() {
        assert_eq!(parse_signature("a1 95"), Some(AofSignature { process: "a1", signed_at: 95 }));
        assert_eq!(["a1", "a1 ", "a1 -1", ""].map(parse_signature), [None; 4]);
    }
}
