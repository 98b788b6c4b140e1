//! Sets up a session, in two round trips if the server has a valid marker and our scripts.
//!
//! 1. The login, the load of `echo.lua` if that may be missing, and the reads: the clock, the ids, the marker and the evidence on the AOF.
//!    A node's first set-up also asks for its permissions.
//! 2. The test for the scripts, the signature and the first probe. The readings for preflight follow if the permissions are known,
//!    and otherwise the permissions. Then the process id is read again.
//!
//! A command is sent when it is first polled, so each `join` is a pipeline in the order of its arguments.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, FutureExt as _, OptionFuture, join, join3, join4, join5, try_join};

use super::carry_over::carry_over;
use super::marker::{self, Marker};
use super::preflight::{self, Checked, Preview};
use super::script_loading::{Bundle, load_echo};
use super::server_reads::{read_clock, read_server};
use super::state::{NodeState, Session};
use super::{aof, roster};
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::reply::{self, ScriptReply};
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::scripts::{Hashes, Script};
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::{Connection, Outcome};
use crate::node::{ClockReading, Identity, NodeErrorKind};
use crate::protocol::safety::aof::AofMode;

/// The longest wait for the scripts, in connect timeouts.
const MAX_TIMEOUT_FACTOR: u32 = 16;

/// The results of the first round trip.
pub(crate) struct Facts {
    pub(crate) server: Server,
    pub(crate) marker: Marker,
    pub(crate) aof: AofMode,
    /// Only with `trustAof`. A failure matters only after a restart.
    pub(crate) replay: Option<Result<aof::Replay, Failure>>,
    clock: ClockReading,
    /// Known only if the second round trip is to take the readings for preflight.
    permissions: Option<Checked>,
}

/// Each step has its own timeout. Nothing is written before `login` has succeeded.
pub(crate) fn set_up<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    login: BoxFuture<'a, Result<(), Failure>>,
) -> BoxFuture<'a, Result<Session, Failure>> {
    Box::pin(async move {
        let reads =
            async { Ok(state.dialer.step("the first commands (INFO, TIME)", read(state, connection)).await) };
        let mut facts = try_join(login, reads).await?.1?;
        state.record_identified();
        let marker = carry_over(state, connection, &facts).await?;
        // The scripts contain the marker. A server without ids may be a proxy, whose shards have different scripts.
        let lacks_scripts =
            connection.take_missing_script() || marker != facts.marker || facts.server.missing_id().is_some();
        facts.marker = marker;
        connection.allow_batches(facts.server.accepts_batches());
        let bundle = Bundle::new(state, &facts.server, &facts.marker);
        let open = |must_load| open(state, config, connection, &facts, &bundle, must_load);
        let mut session = None;
        if !lacks_scripts {
            session = state.dialer.step("the test for the scripts", open(false)).await?;
        }
        if session.is_none() {
            // If all clients of a slow server gave up and loaded again, it would stay too slow for any to succeed.
            let load_timeout_factor = state.load_timeout_factor.load(Ordering::Relaxed);
            let loaded = state
                .dialer
                .long_step(load_timeout_factor, "SCRIPT LOAD", open(true).map(Ok::<_, Failure>))
                .await;
            let next = if loaded.is_ok() { 1 } else { MAX_TIMEOUT_FACTOR.min(load_timeout_factor * 4) };
            state.load_timeout_factor.store(next, Ordering::Relaxed);
            session = loaded??;
        }
        let session = session.ok_or_else(|| not_redis("it has lost a script"))?;
        state.is_new.store(false, Ordering::Relaxed);
        if session.server.missing_id().is_some() {
            let detection = detect_shards(connection, &session.hashes).map(Ok::<_, Failure>);
            state.dialer.step("the test for shards", detection).await?;
        }
        Ok(session)
    })
}

fn read<'a>(state: &'a NodeState, connection: &'a Arc<Connection>) -> BoxFuture<'a, Result<Facts, Failure>> {
    Box::pin(async move {
        let (config, db) = (&state.config, i64::from(state.config.database()));
        let select = OptionFuture::from((db != 0).then(|| connection.command("SELECT", vec![db.into()])));
        let stored = OptionFuture::from(config.restart_guard.then(|| marker::read_text(connection)));
        let evidence = (config.restart_guard && config.trust_aof)
            .then(|| join(aof::read_settings(connection), aof::read_replay(connection)));
        let is_new = state.is_new.load(Ordering::Relaxed);
        let has_failed = state.has_failed.load(Ordering::Relaxed);
        // After a failed attempt, the server has probably restarted and lost its scripts.
        let loaded = OptionFuture::from((is_new || has_failed).then(|| load_echo(connection)));
        let identify = join3(select, read_clock(state, connection), read_server(connection));
        // A later session is probed anew before it is examined.
        let is_examined_next = is_new && !has_failed && state.protections.preflight();
        let permissions =
            async { if is_examined_next { preflight::permissions(connection).await } else { None } };
        let (loaded, (selected, clock, server), stored, evidence, permissions) =
            join5(loaded, identify, stored, OptionFuture::from(evidence), permissions).await;
        // The server's identity comes first, since it explains why other commands fail.
        let server = server?;
        let clock = selected.transpose().and(clock)?;
        if config.restart_guard {
            server.require_ids()?;
        }
        let (settings, replay) = evidence.unzip();
        let aof = settings.transpose()?.map_or(AofMode::Unsynced, |settings| settings.mode(&server));
        let compare = |stored| marker::compare(stored, &server.run_id, &server.history);
        let marker = stored.transpose()?.map_or(Marker::Unguarded, compare);
        // A user that may not load scripts must fail now, and not only after the server's next restart.
        loaded.filter(|_| is_new).transpose()?;
        // A shard may refuse the key of the check, which would then be repeated after the handshake's last command.
        let permissions = permissions.filter(|_| server.accepts_batches());
        Ok(Facts { server, marker, aof, replay, clock, permissions })
    })
}

/// Returns `None` if the server lacks the scripts, and `must_load` is not set.
fn open<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    facts: &'a Facts,
    bundle: &'a Bundle,
    must_load: bool,
) -> BoxFuture<'a, Result<Option<Session>, Failure>> {
    Box::pin(async move {
        let Facts { server, marker, aof, .. } = facts;
        let scripts = async {
            if must_load {
                return bundle.load(connection).await.map(Some);
            }
            Ok(bundle.is_loaded(connection).await.then(|| bundle.hashes.clone()))
        };
        let preview = async {
            let Some(known) = &facts.permissions else {
                return Some((preflight::permissions(connection).await?, None));
            };
            Some((
                known.clone(),
                preflight::read_ahead(state, config, connection, server, known.clone()).await,
            ))
        };
        // These may fail. `keep_signed`, the probe and the examination then ask again.
        let calls = join3(
            aof::sign(connection, server, &bundle.hashes, marker, *aof),
            probe(connection, facts, &bundle.hashes),
            preview,
        );
        let (sent, again) = (state.env.now(), connection.command("INFO", vec!["server".into()]));
        let (clock, hashes, (_, identity, preview), again) =
            join4(read_clock(state, connection), scripts, calls, again).await;
        // A proxy may have led the connection to another server meanwhile, which must not get or run these scripts.
        if !reply::text(&again?).is_some_and(|info| server.is_described_by(info)) {
            let detail = "another server took over while the connection was being set up";
            return Err(Failure::new(NodeErrorKind::NotReady, detail));
        }
        let clocks = [facts.clock, clock?];
        let Some(hashes) = hashes? else { return Ok(None) };
        connection.set_echo_script(Some(hashes.echo.clone()));
        // A server or proxy that edits scripts names other hashes than those that were called.
        let (identity, preview) = if hashes == bundle.hashes {
            (identity, preview)
        } else {
            let _ = aof::sign(connection, server, &hashes, marker, *aof).await;
            (None, None)
        };
        Ok(Some(Session {
            connection: Arc::clone(connection),
            config: config.clone(),
            server: server.clone(),
            process: server.process(),
            hashes,
            marker: marker.clone(),
            aof: *aof,
            first_probe: identity.map(|identity| (sent, identity)),
            preview: Mutex::new(preview.map(|(permissions, readings)| Preview {
                clocks,
                permissions,
                readings,
            })),
        }))
    })
}

/// The server's identity, if its marker is unchanged.
async fn probe(connection: &Arc<Connection>, facts: &Facts, hashes: &Hashes) -> Option<Identity> {
    if facts.marker == Marker::Unguarded {
        return Some(facts.server.identity());
    }
    let look = connection.call_numbered(marker::probe_call(hashes));
    let (probed, roster) = join(look, roster::read(connection)).await;
    let Outcome::Replied(probed) = probed else { return None };
    let ScriptReply::Returned(returned) = ScriptReply::of_one(&probed) else { return None };
    Some(Identity {
        ceiling: returned.counter_bound().ok()?,
        roster: roster.ok()?,
        ..facts.server.identity()
    })
}

/// Reads keys of several slots, so that the connection learns of a sharding proxy before a lock is refused.
async fn detect_shards(connection: &Connection, hashes: &Hashes) {
    let keys = [b"0", b"1", b"2"].map(|name| keys::auxiliary(name));
    connection.call_script(ScriptCall::new(hashes.of(Script::Inspect), keys)).await;
}
