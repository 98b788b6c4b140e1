//! Sets up a session, in two round trips if the server has a valid marker and our scripts.
//!
//! 1. Logs in, loads `echo.lua` if it may be missing, and reads the clock, the ids, the marker and
//!    the evidence about the AOF. A node's first setup also checks the user's permissions.
//! 2. Tests for the scripts or loads them, signs the AOF, and runs the first probe. Then takes the
//!    preflight readings if the permissions are known, or else checks the permissions. Finally
//!    reads the process id again.
//!
//! A command is sent when it is first polled, so each `join` is a pipeline in the order of its
//! arguments.
//!
//! The first lock thus takes three round trips after the TCP and TLS handshakes, and less than
//! 10 KB to each node. Missing scripts, a reconnect, a Cluster or a server without ids can add
//! round trips.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, FutureExt as _, OptionFuture, join, join3, join4, join5, try_join};

use super::carry_over::carry_over;
use super::marker::{self, Marker};
use super::preflight::{self, Checked, Preview, Readings};
use super::script_loading::{Bundle, ScriptSetup, load_echo};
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

/// The longest wait for the scripts to load, as a multiple of the connect timeout.
const MAX_TIMEOUT_FACTOR: u32 = 16;

/// The results of the first round trip.
pub(crate) struct Facts {
    pub(crate) server: Server,
    pub(crate) marker: Marker,
    pub(crate) aof: AofMode,
    /// Only read with `trustAof`. A failure is ignored unless the server has restarted.
    pub(crate) replay: Option<Result<aof::Replay, Failure>>,
    clock: ClockReading,
    /// The user's permissions. Only set if the second round trip should take the preflight
    /// readings.
    permissions: Option<Checked>,
}

/// Sets up a session on a connection. Each step has its own timeout, and nothing is written before
/// `login` has succeeded.
pub(crate) fn set_up<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    login: BoxFuture<'a, Result<(), Failure>>,
) -> BoxFuture<'a, Result<Session, Failure>> {
    Box::pin(async move {
        // Only a failed login may end the join early, because its error explains why the reads fail
        // too.
        let reads = async {
            Ok(state.dialer.timed("the first commands (INFO, TIME)", read_facts(state, connection)).await)
        };
        let ((), facts) = try_join(login, reads).await?;
        let mut facts = facts?;
        state.record_identified();

        let marker = carry_over(state, connection, &facts).await?;

        // A changed marker needs new scripts, because it is embedded in them. A server without ids
        // always gets them loaded, because it may be a proxy whose shards have different scripts.
        let has_missed_script = connection.take_missing_script();
        let lacks_scripts =
            has_missed_script || marker != facts.marker || facts.server.missing_id().is_some();
        facts.marker = marker;
        connection.allow_batches(facts.server.accepts_batches());

        let bundle = Bundle::new(state, &facts.server, &facts.marker);
        let mut session = None;
        if !lacks_scripts {
            let test = open(state, config, connection, &facts, &bundle, bundle.prepare_test());
            session = state.dialer.timed("the test for the scripts", test).await?;
        }
        if session.is_none() {
            let load = open(state, config, connection, &facts, &bundle, bundle.prepare_load());
            session = with_load_timeout(state, load).await?;
        }
        let session = session.ok_or_else(|| not_redis("it has lost a script"))?;
        state.is_new.store(false, Ordering::Relaxed);

        if session.server.missing_id().is_some() {
            let detection = detect_shards(connection, &session.hashes).map(Ok::<_, Failure>);
            state.dialer.timed("the test for shards", detection).await?;
        }
        Ok(session)
    })
}

/// Runs `load` with a timeout that grows each time it expires. If all clients of a slow server kept
/// giving up and loading again, the server would stay too slow for any of them to succeed.
async fn with_load_timeout(
    state: &NodeState,
    load: BoxFuture<'_, Result<Option<Session>, Failure>>,
) -> Result<Option<Session>, Failure> {
    let factor = state.load_timeout_factor.load(Ordering::Relaxed);
    let in_time = state.dialer.timed_long(factor, "SCRIPT LOAD", load.map(Ok::<_, Failure>)).await;

    let next_factor = if in_time.is_ok() { 1 } else { MAX_TIMEOUT_FACTOR.min(factor * 4) };
    state.load_timeout_factor.store(next_factor, Ordering::Relaxed);
    in_time?
}

/// The first round trip.
fn read_facts<'a>(
    state: &'a NodeState,
    connection: &'a Arc<Connection>,
) -> BoxFuture<'a, Result<Facts, Failure>> {
    Box::pin(async move {
        let config = &state.config;
        let is_new = state.is_new.load(Ordering::Relaxed);
        let has_failed = state.has_failed.load(Ordering::Relaxed);
        let is_first_attempt = is_new && !has_failed;

        // After a failed attempt, the server has probably restarted and lost its scripts.
        let echo = run_if(is_new || has_failed, || load_echo(connection));

        let db = i64::from(config.database());
        let select = run_if(db != 0, || connection.command("SELECT", vec![db.into()]));
        let identify = join3(select, read_clock(state, connection), read_server(connection));

        let stored = run_if(config.restart_guard, || marker::read_text(connection));
        let evidence = run_if(config.restart_guard && config.trust_aof, || {
            join(aof::read_settings(connection), aof::read_replay(connection))
        });

        // Only read ahead for preflight on the first attempt. A later session is probed again
        // before it is examined, which discards the readings.
        let is_examined_next = is_first_attempt && state.protections.preflight();
        let permissions = run_if(is_examined_next, || preflight::permissions(connection));

        let (echo, (selected, clock, server), stored, evidence, permissions) =
            join5(echo, identify, stored, evidence, permissions).await;

        // Check the server's identity first, because that error would explain why the other
        // commands failed.
        let server = server?;
        selected.transpose()?;
        let clock = clock?;
        if config.restart_guard {
            server.require_ids()?;
        }

        let (settings, replay) = evidence.unzip();
        let aof = match settings {
            Some(settings) => settings?.mode(&server),
            None => AofMode::Unsynced,
        };
        let marker = match stored {
            Some(stored) => marker::compare(stored?, &server.run_id, &server.history),
            None => Marker::Unguarded,
        };

        // Fail now if the user may not load scripts. Otherwise that would only be noticed after the
        // server's next restart.
        if is_new && let Some(Err(failure)) = echo {
            return Err(failure);
        }

        // Do not read ahead on a server that may be sharded. It could reject the check's key, and
        // the retry would then be sent after the handshake's last command.
        let permissions = if server.accepts_batches() { permissions.flatten() } else { None };

        Ok(Facts { server, marker, aof, replay, clock, permissions })
    })
}

/// Runs an optional part of a pipeline. The result is `None` if it was skipped.
fn run_if<F: Future>(is_needed: bool, start: impl FnOnce() -> F) -> OptionFuture<F> {
    is_needed.then(start).into()
}

/// The second round trip. Returns `None` if the server lacks the scripts.
fn open<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    facts: &'a Facts,
    bundle: &'a Bundle,
    scripts: ScriptSetup,
) -> BoxFuture<'a, Result<Option<Session>, Failure>> {
    Box::pin(async move {
        let Facts { server, marker, aof, .. } = facts;

        // These may fail, in which case `keep_signed`, the next probe and the examination repeat
        // them later.
        let optional = join3(
            aof::sign(connection, server, &bundle.hashes, marker, *aof),
            probe(connection, facts, &bundle.hashes),
            read_preview(state, config, connection, facts),
        );
        let sent = state.env.now();
        let (clock, hashes, (_, mut identity, mut preview), last_info) = join4(
            read_clock(state, connection),
            bundle.run(connection, scripts),
            optional,
            connection.command("INFO", vec!["server".into()]),
        )
        .await;

        // A proxy may have switched the connection to another server in the meantime. That server
        // must not receive or run these scripts.
        let is_same_process = reply::text(&last_info?).is_some_and(|info| server.is_described_by(info));
        if !is_same_process {
            let detail = "another server took over while the connection was being set up";
            return Err(Failure::new(NodeErrorKind::NotReady, detail));
        }

        let clocks = [facts.clock, clock?];
        let Some(hashes) = hashes? else { return Ok(None) };
        connection.set_echo_script(Some(hashes.echo.clone()));

        // A server or proxy that rewrites scripts reports different hashes, so the calls above used
        // the wrong ones. Sign again, and discard the other results.
        if hashes.contradict(&bundle.hashes) {
            let _ = aof::sign(connection, server, &hashes, marker, *aof).await;
            identity = None;
            preview = None;
        }

        let preview = preview.map(|(permissions, readings)| Preview { clocks, permissions, readings });
        Ok(Some(Session {
            connection: Arc::clone(connection),
            config: config.clone(),
            server: server.clone(),
            process: server.process(),
            hashes,
            marker: marker.clone(),
            aof: *aof,
            first_probe: identity.map(|identity| (sent, identity)),
            preview: Mutex::new(preview),
        }))
    })
}

/// Takes the readings for preflight if the permissions are known. Otherwise it reads only the
/// permissions.
async fn read_preview(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    facts: &Facts,
) -> Option<(Checked, Option<Readings>)> {
    let Some(permissions) = &facts.permissions else {
        let permissions = preflight::permissions(connection).await?;
        return Some((permissions, None));
    };

    let readings = preflight::read_ahead(state, config, connection, &facts.server, permissions.clone()).await;
    Some((permissions.clone(), readings))
}

/// Runs the first probe. Returns the server's identity, or `None` if the probe fails or the marker
/// has changed.
async fn probe(connection: &Arc<Connection>, facts: &Facts, hashes: &Hashes) -> Option<Identity> {
    if facts.marker == Marker::Unguarded {
        return Some(facts.server.identity());
    }

    let call = connection.call_numbered(marker::probe_call(hashes));
    let (outcome, roster) = join(call, roster::read(connection)).await;
    let Outcome::Replied(frame) = outcome else { return None };
    let ScriptReply::Returned(returned) = ScriptReply::of_one(&frame) else { return None };

    let ceiling = returned.counter_bound().ok()?;
    Some(Identity { ceiling, roster: roster.ok()?, ..facts.server.identity() })
}

/// Reads keys from several hash slots, so that the connection detects a sharding proxy before a
/// real request fails because of it.
async fn detect_shards(connection: &Connection, hashes: &Hashes) {
    let keys = [b"0", b"1", b"2"].map(|name| keys::auxiliary(name));
    connection.call_script(ScriptCall::new(hashes.of(Script::Inspect), keys)).await;
}
