//! Signs a server's append only file (AOF), and collects the evidence for [`judge_aof`].
//!
//! The signature is a key that is only written to the AOF. Replicas never get it, and it is deleted
//! from memory immediately, so snapshots do not contain it either. Replaying the AOF loads it into
//! memory, where it stays until a client signs again.

use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::{BoxFuture, join4, pending};

use super::marker::Marker;
use super::roster;
use super::server_reads::SettingReplies;
use super::state::NodeState;
use crate::backend::connection::task::sleep;
use crate::backend::fault::Fault;
use crate::backend::marker::marker_text::Text;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::codec::server_info::{Server, field, is_at_least};
use crate::backend::redis::codec::{keys, reply};
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::transport::connection::Connection;
use crate::id::Roster;
use crate::node::Cause;
use crate::protocol::safety::aof::{AofEvidence, AofMode, AofSignature, AofVerdict, judge_aof};

/// The shortest pause between two signatures.
const MIN_SIGN_INTERVAL: Duration = Duration::from_millis(250);
/// The longest pause between two signatures.
const MAX_SIGN_INTERVAL: Duration = Duration::from_secs(10);

/// The setting for how many bytes a server may truncate from a damaged AOF. Redis 7 and Valkey do
/// not have it.
pub(crate) const REPAIR_LIMIT: &str = "aof-load-corrupt-tail-max-size";

/// The setting for the number of threads that read requests and send replies.
pub(crate) const IO_THREADS: &str = "io-threads";

/// The settings that decide the [`AofMode`].
pub(crate) const SETTINGS: [&str; 5] =
    ["appendonly", "appendfsync", "no-appendfsync-on-rewrite", IO_THREADS, REPAIR_LIMIT];

/// Replaces the process id in a signature, so that it proves nothing.
const NO_PROCESS: &str = "-";

/// Whether this version acknowledges a write even if its fsync failed. Later versions exit instead.
pub(crate) fn ignores_failed_sync(version: &str) -> bool {
    !is_at_least(version, (6, 2))
}

/// Whether this server may reply before it has written its AOF, despite `appendfsync always`.
/// `io_threads` is the value of that setting, if it is known.
///
/// `INFO` cannot replace the setting, because `io_threads_active` is 0 on an idle server.
pub(crate) fn may_reply_early(server: &Server, io_threads: Option<&str>) -> bool {
    if io_threads == Some("1") {
        return false;
    }

    // Only exempt a version after the tests in `restart_guard::io_threads` have measured it.
    // Before 7.0, the threads let a reply overtake the write if it follows a large one.
    let first_safe = (7, 0);
    let first_unsafe = if server.is_valkey { (9, 1) } else { (8, 1) };
    !is_at_least(&server.version, first_safe) || is_at_least(&server.version, first_unsafe)
}

/// Whether this version is recent enough to replay its AOF whatever the default user may do.
pub(crate) fn has_unrestricted_replay(version: &str, is_valkey: bool) -> bool {
    let first_fixed = if is_valkey { (9, 2) } else { (8, 6) };
    is_at_least(version, first_fixed)
}

/// Whether a batch may grant locks with `MSETEX`, if the user has the permissions.
///
/// The signature is written with `SET`, so it does not show that `MSETEX` was replayed. Signing
/// with `MSETEX` would not help, because any other client can sign afterwards. So the server must
/// replay every command.
///
/// An older server can still get these writes, as a replica or after a downgrade. That must end in
/// a quarantine, which needs the restart guard. Behind Sentinel, locks must survive on a replica.
pub(crate) fn may_write_in_bulk(config: &RedisConfig, server: &Server) -> bool {
    // A bulk write recreates the marker. To a cache, it then looks like a key that is seldom used.
    if config.allow_eviction {
        return false;
    }

    let is_independent = config.topology == Topology::Fixed;
    is_independent && config.restart_guard && has_unrestricted_replay(&server.version, server.is_valkey)
}

/// A server's persistence settings.
#[derive(Default)]
pub(crate) struct Settings {
    is_synced: bool,
    io_threads: Option<String>,
    repairs_itself: bool,
}

impl Settings {
    /// Parses the replies for [`SETTINGS`].
    pub(crate) fn of(replies: &SettingReplies) -> Result<Self, Fault> {
        let advice =
            "trustAof needs to read the server's settings with CONFIG GET; allow that, or turn trustAof off";
        let [has_aof, fsync, pauses, io_threads, repair_limit] =
            SETTINGS.map(|name| replies.get(name).map_err(|failure| failure.about(advice)));

        // With `no-appendfsync-on-rewrite`, nothing is synced while the server writes a snapshot or
        // rewrites its AOF.
        let is_synced = reply::config_value(has_aof?) == Some("yes")
            && reply::config_value(fsync?) == Some("always")
            && reply::config_value(pauses?) == Some("no");
        if !is_synced {
            return Ok(Self::default());
        }

        let io_threads = reply::config_value(io_threads?).map(str::to_owned);

        // A server without this setting replies with an empty list.
        let never_repairs = matches!(reply::texts(repair_limit?).as_deref(), Some([] | [_, "0"]));
        Ok(Self { is_synced, io_threads, repairs_itself: !never_repairs })
    }

    pub(crate) fn mode(&self, server: &Server) -> AofMode {
        if !self.is_synced {
            return AofMode::Unsynced;
        }
        if ignores_failed_sync(&server.version) {
            return AofMode::IgnoresFailedSync;
        }
        if may_reply_early(server, self.io_threads.as_deref()) {
            return AofMode::RepliesEarly;
        }
        if self.repairs_itself {
            return AofMode::RepairsItself;
        }
        AofMode::Durable
    }
}

pub(crate) async fn read_settings(connection: &Connection) -> Result<Settings, Fault> {
    Settings::of(&SettingReplies::read(connection, SETTINGS.into()).await)
}

/// The text of `sign.lua` for this process.
pub(crate) fn script(server: &Server) -> String {
    server.bind(format!("-- redlock {}\n{}", server.run_id, include_str!("../codec/scripts/sign.lua")))
}

/// Writes the server's process id and current time to its AOF, if the server is durable and has a
/// valid marker. If the server replies early, this invalidates the previous signature instead.
///
/// Both signature keys are written in one transaction, just like a lock and its counter, so a
/// replay that drops locks also drops the signature. A failure is harmless: without a signature,
/// the next restart only costs a quarantine.
pub(crate) fn sign<'a>(
    connection: &'a Arc<Connection>,
    server: &'a Server,
    hashes: &'a Hashes,
    marker: &'a Marker,
    mode: AofMode,
) -> BoxFuture<'a, Result<(), Fault>> {
    Box::pin(async move {
        let Some(arguments) = sign_arguments(server, hashes, marker, mode) else { return Ok(()) };
        connection.command("EVALSHA", arguments).await.map(drop)
    })
}

/// The arguments of `EVALSHA` for a signature, or `None` if this server gets none.
pub(super) fn sign_arguments(
    server: &Server,
    hashes: &Hashes,
    marker: &Marker,
    mode: AofMode,
) -> Option<Vec<Value>> {
    marker.marker()?;

    let process = match mode {
        AofMode::Durable => server.run_id.as_str(),
        // Valkey can start its I/O threads at run time, and is without them again after a restart.
        // The marker's flag cannot record that, so overwrite the signature.
        AofMode::RepliesEarly => NO_PROCESS,
        AofMode::Unsynced | AofMode::IgnoresFailedSync | AofMode::RepairsItself => return None,
    };

    Some(vec![
        hashes.sign.clone().into(),
        2.into(),
        keys::SIGNATURE_COMPANION.into(),
        keys::SIGNATURE.into(),
        process.into(),
    ])
}

/// Signs the AOF periodically, because a signature becomes outdated, and because an AOF rewrite
/// drops it.
pub(crate) async fn keep_signed(state: &NodeState) -> ! {
    if !state.config.trust_aof {
        pending().await
    }

    loop {
        sleep(&*state.env, sign_interval(state)).await;
        let Some(session) = state.session() else { continue };

        let signed =
            sign(&session.connection, &session.server, &session.hashes, &session.marker, session.aof).await;
        if signed.is_err_and(|failure| failure.cause == Cause::NoScript) {
            session.connection.on_missing_script();
        }
    }
}

/// The pause between two signatures. A signature is valid for `maxExpiration`, so it is renewed
/// several times within that period.
fn sign_interval(state: &NodeState) -> Duration {
    let Some(session) = state.session() else { return MIN_SIGN_INTERVAL };
    let Some(marker) = session.marker.marker() else { return MIN_SIGN_INTERVAL };

    (marker.node_set.max_ttl / 4).clamp(MIN_SIGN_INTERVAL, MAX_SIGN_INTERVAL)
}

/// The replies that show how a server has replayed its AOF.
#[derive(Clone)]
pub(crate) struct Replay {
    roster: Option<Vec<u8>>,
    signature: Resp3Frame,
    info: Resp3Frame,
    now: u64,
}

pub(crate) fn read_replay(connection: &Arc<Connection>) -> BoxFuture<'_, Result<Replay, Fault>> {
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

/// Decides whether a restarted server's AOF can be trusted. `earlier` is the marker that was
/// written for the previous process.
pub(crate) fn judge_restart(
    state: &NodeState,
    server: &Server,
    earlier: &Text,
    mode: AofMode,
    replay: Replay,
) -> AofVerdict {
    let Replay { roster, signature, info, now } = replay;
    let config = earlier.marker.node_set;

    // Ignore a roster that belongs to another fleet.
    let is_outside_roster = match roster.and_then(|text| Roster::parse(&text)) {
        Some(roster) if roster.fleet == config.fleet => roster.excludes(&state.config.address()),
        _ => false,
    };

    let evidence = AofEvidence {
        earlier_process: &earlier.process,
        was_synced: earlier.durable,
        max_ttl: config.max_ttl,
        mode,
        was_promoted: server.was_promoted,
        is_outside_roster,
        may_evict: reply::text(&info).is_none_or(may_evict),
        dropped_commands: reply::text(&info).and_then(dropped_commands),
        signature: reply::text(&signature).and_then(parse_signature),
        now,
    };
    judge_aof(&evidence, &state.protections)
}

/// The number of commands that failed while the server replayed its AOF. Some versions apply the
/// default user's permissions during the replay, and drop every transaction that this user may not
/// run.
pub(crate) fn dropped_commands(info: &str) -> Option<u64> {
    field(info, "unexpected_error_replies")?.parse().ok()
}

/// Whether the server can evict keys, or has done so. If a field is missing, this assumes the
/// worst.
fn may_evict(info: &str) -> bool {
    if field(info, "evicted_keys") != Some("0") {
        return true;
    }

    let has_memory_limit = field(info, "maxmemory") != Some("0");
    has_memory_limit && field(info, "maxmemory_policy") != Some("noeviction")
}

fn parse_signature(text: &str) -> Option<AofSignature<'_>> {
    let (process, signed_at) = text.split_once(' ')?;
    Some(AofSignature { process, signed_at: signed_at.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(version_fields: &str) -> Server {
        let info = format!("{version_fields}\nrun_id:a1\nrole:master\nmaster_replid:b2\n");
        Server::from_info(&info, &info).unwrap()
    }

    #[test]
    fn bulk_writes_need_an_unrestricted_replay() {
        let config = RedisConfig::new("h").restart_guard(true);
        let on_redis = |version| may_write_in_bulk(&config, &server(&format!("redis_version:{version}")));
        assert_eq!(
            ["6.2.6", "7.0.15", "8.4.2", "8.6.0", "10.0.0"].map(on_redis),
            [false, false, false, true, true]
        );

        let valkey = |version| server(&format!("redis_version:7.2.4\nvalkey_version:{version}"));
        let on_valkey = |version| may_write_in_bulk(&config, &valkey(version));
        assert_eq!(["8.6.0", "9.1.5", "9.2.0"].map(on_valkey), [false, false, true]);
    }

    #[test]
    fn bulk_writes_need_a_guarded_independent_server_that_keeps_its_keys() {
        let server = server("redis_version:8.8.0");
        let mut evicting = RedisConfig::new("h").restart_guard(true);
        evicting.allow_eviction = true;

        for config in [
            evicting,
            RedisConfig::new("h").restart_guard(false),
            RedisConfig::sentinel("master", ["h"]).unwrap().restart_guard(true),
            RedisConfig::cluster(["h"]).unwrap().restart_guard(true),
        ] {
            assert!(!may_write_in_bulk(&config, &server), "{config:?}");
        }
    }

    #[test]
    fn signature_needs_a_process_and_a_time() {
        assert_eq!(parse_signature("a1 95"), Some(AofSignature { process: "a1", signed_at: 95 }));
        assert_eq!(["a1", "a1 ", "a1 -1", ""].map(parse_signature), [None; 4]);
    }
}
