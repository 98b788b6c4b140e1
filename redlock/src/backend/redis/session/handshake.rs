//! Sets up a session. A new client usually needs one round trip for that, and a reconnect two.
//!
//! 1. Logs in, loads `echo.lua` if it may be missing, and reads the clock, the ids, the marker and
//!    the evidence about the AOF. A node's first attempt also calls the general receipt, takes the
//!    preflight readings and the probe, and then reads the process id again.
//! 2. Tests for this session's scripts or loads them, signs the AOF, runs the probe, and checks the
//!    user's permissions unless they are known. Finally reads the process id again.
//!
//! The second round trip is left out if the first has found [nothing unusual](is_ordinary). The
//! signature is then sent ahead of the first request.
//!
//! A command is sent when it is first polled, so each `join` is a pipeline in the order of its
//! arguments. No command of the first round trip has more than ten words, because a server would
//! close the connection if the login has failed, and its reason could be lost.
//!
//! The first lock thus takes two round trips after the TCP and TLS handshakes, and less than 10 KB
//! to each node. A password without TLS adds one, for the `PING` that precedes it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use fred::interfaces::Resp3Frame;
use futures::future::{BoxFuture, FutureExt as _, OptionFuture, join, join3, join4, join5, try_join};

use super::carry_over::carry_over;
use super::load_timeout::with_load_timeout;
use super::marker::{self, Marker};
use super::preflight::{self, Checked, Preview, Readings};
use super::script_loading::{Bundle, ScriptSetup, has_general_receipt, load_echo};
use super::server_reads::{SettingReplies, read_clock, read_server, read_time};
use super::state::{NodeState, Session};
use super::{aof, roster};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::not_redis;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::Hashes;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::{Connection, Outcome};
use crate::id::Instant;
use crate::node::{ClockReading, Identity, NodeErrorKind};
use crate::protocol::safety::aof::AofMode;

/// The results of the first round trip.
pub(crate) struct Facts {
    pub(crate) server: Server,
    pub(crate) marker: Marker,
    pub(crate) aof: AofMode,
    /// Only read with `trustAof`, and not for a node's first session. A failure is ignored unless
    /// the server has restarted.
    pub(crate) replay: Option<Result<aof::Replay, Fault>>,
    clock: ClockReading,
    /// Whether the general receipt was called, and is missing.
    lacks_receipt: bool,
    permissions: Option<Checked>,
    readings: Option<Readings>,
    /// When the probe was sent, and its result. Only set if no second round trip is needed for it.
    probe: Option<(Instant, Identity)>,
}

/// The parts of a session that are known once the server has the scripts.
struct Opened {
    hashes: Hashes,
    /// One reading from each round trip.
    clocks: Vec<ClockReading>,
    permissions: Option<Checked>,
    probe: Option<(Instant, Identity)>,
}

/// Sets up a session on a connection. Each step has its own timeout, and no key is changed before
/// `login` has succeeded.
pub(crate) fn set_up<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    login: BoxFuture<'a, Result<(), Fault>>,
) -> BoxFuture<'a, Result<Session, Fault>> {
    Box::pin(async move {
        // Only a failed login may end the join early, because its error explains why the reads fail
        // too.
        let reads = async {
            let reads = read_facts(state, config, connection);
            Ok(state.dialer.timed("the first commands (INFO, TIME)", reads).await)
        };
        let ((), facts) = try_join(login, reads).await?;
        let mut facts = facts?;
        state.record_identified();

        let marker = carry_over(state, connection, &facts).await?;

        // A changed marker needs new scripts, because it is embedded in them. A server without ids
        // always gets them loaded, because it may be a proxy whose shards have different scripts.
        let has_missed_script = connection.take_missing_script();
        let lacks_scripts = has_missed_script
            || facts.lacks_receipt
            || marker != facts.marker
            || facts.server.missing_id().is_some();
        facts.marker = marker;
        connection.allow_batches(facts.server.accepts_batches());

        let bundle = Bundle::new(state, &facts.server, &facts.marker);
        let mut opened = None;
        if !lacks_scripts {
            opened = open_with_loaded_scripts(state, connection, &facts, &bundle).await?;
        }
        if opened.is_none() {
            // Nothing has shown yet that the server can run a script that is bound to its process.
            // The examination's own readings include that check.
            facts.readings = None;
            let load = open(state, connection, &facts, &bundle, bundle.prepare_load());
            opened = with_load_timeout(state, load).await?;
        }
        let opened = opened.ok_or_else(|| not_redis("it has lost a script"))?;
        state.is_new.store(false, Ordering::Relaxed);

        let session = new_session(config, connection, facts, opened);
        if session.server.missing_id().is_some() {
            let detection = connection.detect_shards(&session.hashes).map(Ok::<_, Fault>);
            state.dialer.timed("the test for shards", detection).await?;
        }
        Ok(session)
    })
}

fn new_session(config: &RedisConfig, connection: &Arc<Connection>, facts: Facts, opened: Opened) -> Session {
    let Facts { server, marker, aof, readings, .. } = facts;
    let Opened { hashes, clocks, permissions, probe } = opened;
    Session {
        connection: Arc::clone(connection),
        config: config.clone(),
        process: server.process(),
        server,
        hashes,
        marker,
        aof,
        first_probe: probe,
        may_scan: permissions.as_ref().is_some_and(preflight::allows_scan).into(),
        preview: Mutex::new(permissions.map(|permissions| Preview { clocks, permissions, readings })),
    }
}

/// Completes the setup without loading scripts. Returns `None` if the server turns out to lack
/// them.
async fn open_with_loaded_scripts(
    state: &NodeState,
    connection: &Arc<Connection>,
    facts: &Facts,
    bundle: &Bundle,
) -> Result<Option<Opened>, Fault> {
    if !is_ordinary(state, facts) {
        let test = open(state, connection, facts, bundle, bundle.prepare_test());
        return state.dialer.timed("the test for the scripts", test).await;
    }

    // The signature runs ahead of the next request, which on an idle connection is its first ping.
    if let Some(arguments) = aof::sign_arguments(&facts.server, &bundle.hashes, &facts.marker, facts.aof) {
        connection.send_with_next("EVALSHA", arguments);
    }

    Ok(Some(Opened {
        hashes: bundle.hashes.clone(),
        clocks: vec![facts.clock],
        permissions: facts.permissions.clone(),
        probe: facts.probe.clone(),
    }))
}

/// Whether the first round trip is enough, on a server that has the general receipt.
fn is_ordinary(state: &NodeState, facts: &Facts) -> bool {
    // One slow reply must not make the server look slow, so it needs a second sample.
    let round_trip = facts.clock.error().saturating_mul(2);
    let is_fast = state.config.fast_round_trip.is_some_and(|limit| round_trip <= limit);

    // The receipt may come from another process. A valid marker shows that a client has set up a
    // session with this one, and has run a script that is bound to it.
    let may_be_inherited = facts.server.may_inherit_scripts() && facts.marker.marker().is_none();

    facts.probe.is_some() && is_fast && !may_be_inherited
}

/// The first round trip.
fn read_facts<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
) -> BoxFuture<'a, Result<Facts, Fault>> {
    Box::pin(async move {
        let is_new = state.is_new.load(Ordering::Relaxed);
        let has_failed = state.has_failed.load(Ordering::Relaxed);
        let is_first_attempt = is_new && !has_failed;
        let is_guarded = state.config.restart_guard;
        let trusts_aof = is_guarded && state.config.trust_aof;

        // Only read ahead for preflight on the first attempt. A later session is probed again
        // before it is examined, which discards the readings.
        let reads_ahead = is_first_attempt && state.reads_ahead;
        let may_be_enough = is_first_attempt && state.config.fast_round_trip.is_some();

        // After a failed attempt, the server has probably restarted and lost its scripts.
        let echo = run_if(is_new || has_failed, || load_echo(connection));

        let db = i64::from(state.config.database());
        let select = run_if(db != 0, || connection.command("SELECT", vec![db.into()]));
        let identify = join3(select, read_time(state, connection), read_server(connection));

        // A new client seldom finds a server that has just restarted, so it reads the replay only
        // on demand. That also keeps its second attempt short enough to learn why a login failed.
        let stored = join3(
            run_if(is_guarded, || marker::read_text(connection)),
            SettingReplies::read(connection, setting_names(state, trusts_aof, reads_ahead)),
            run_if(trusts_aof && !is_new, || aof::read_replay(connection)),
        );
        let ahead = join3(
            run_if(is_first_attempt, || has_general_receipt(state, connection)),
            run_if(reads_ahead, || preflight::read_ahead(state, config, connection)),
            run_if(may_be_enough && is_guarded, || marker::read_counters(connection)),
        );
        let last_info = run_if(is_first_attempt, || read_process(connection));

        let sent = state.env.now();
        let (echo, identified, stored, ahead, last_info) =
            join5(echo, identify, stored, ahead, last_info).await;
        let (selected, clock, server) = identified;
        let (stored, settings, replay) = stored;
        let (has_receipt, early_replies, counters) = ahead;

        // Check the server's identity first, because that error would explain why the other
        // commands failed.
        let server = server?;
        selected.transpose()?;
        let (clock, server_time) = clock?;
        if is_guarded {
            server.require_ids()?;
        }

        let aof = if trusts_aof { aof::Settings::of(&settings)?.mode(&server) } else { AofMode::Unsynced };
        let marker = match stored {
            Some(stored) => marker::compare(stored?, &server.run_id, &server.history),
            None => Marker::Unguarded,
        };

        // Fail now if the user may not load scripts. Otherwise that would only be noticed after the
        // server's next restart.
        if is_new && let Some(Err(failure)) = echo {
            return Err(failure);
        }
        if let Some(last_info) = last_info {
            require_same_process(&server, &last_info?)?;
        }

        let preview = early_replies.and_then(|replies| replies.interpret(state, &server, &settings));
        let (permissions, readings) = preview.unzip();
        let identity = match counters {
            Some(counters) => counters.identity(&server, &marker, server_time),
            None => may_be_enough.then(|| server.identity()),
        };

        Ok(Facts {
            server,
            marker,
            aof,
            replay,
            clock,
            lacks_receipt: has_receipt == Some(false),
            permissions,
            readings: readings.flatten(),
            probe: identity.map(|identity| (sent, identity)),
        })
    })
}

/// The settings that the first round trip reads. `trustAof` and preflight have several in common.
fn setting_names(state: &NodeState, trusts_aof: bool, reads_ahead: bool) -> Vec<&'static str> {
    let mut names = Vec::new();
    if trusts_aof {
        names.extend(aof::SETTINGS);
    }
    if reads_ahead {
        names.extend(preflight::settings_to_read_ahead(&state.config));
    }

    names.sort_unstable();
    names.dedup();
    names
}

/// The last command of a round trip, whose reply is for [`require_same_process`].
fn read_process(connection: &Connection) -> BoxFuture<'_, Result<Resp3Frame, Fault>> {
    connection.command("INFO", vec!["server".into()])
}

/// Fails if a proxy has switched the connection to another server since `server` was read. The
/// replies may then describe either server, and the new one must not run the other's scripts.
fn require_same_process(server: &Server, info: &Resp3Frame) -> Result<(), Fault> {
    if reply::text(info).is_some_and(|info| server.is_described_by(info)) {
        return Ok(());
    }

    let detail = "another server took over while the connection was being set up";
    Err(Fault::not_applied(NodeErrorKind::NotReady, detail))
}

/// Runs an optional part of a pipeline. The result is `None` if it was skipped.
fn run_if<F: Future>(is_needed: bool, start: impl FnOnce() -> F) -> OptionFuture<F> {
    is_needed.then(start).into()
}

/// The second round trip. Returns `None` if the server lacks the scripts.
fn open<'a>(
    state: &'a NodeState,
    connection: &'a Arc<Connection>,
    facts: &'a Facts,
    bundle: &'a Bundle,
    scripts: ScriptSetup,
) -> BoxFuture<'a, Result<Option<Opened>, Fault>> {
    Box::pin(async move {
        let Facts { server, marker, aof, .. } = facts;

        // These may fail, in which case `keep_signed`, the next probe and the examination repeat
        // them later.
        let optional = join3(
            aof::sign(connection, server, &bundle.hashes, marker, *aof),
            probe(connection, facts, &bundle.hashes),
            run_if(facts.permissions.is_none(), || preflight::permissions(connection)),
        );
        let sent = state.env.now();
        let (clock, hashes, (_, mut identity, permissions), last_info) = join4(
            read_clock(state, connection),
            bundle.run(connection, scripts),
            optional,
            read_process(connection),
        )
        .await;
        require_same_process(server, &last_info?)?;

        let clocks = vec![facts.clock, clock?];
        let Some(hashes) = hashes? else { return Ok(None) };
        connection.set_echo_script(Some(hashes.echo.clone()));

        // A server or proxy that rewrites scripts reports different hashes, so the calls above used
        // the wrong ones. Sign again, and discard the other results.
        let mut permissions = permissions.unwrap_or_else(|| facts.permissions.clone());
        if hashes.contradict(&bundle.hashes) {
            let _ = aof::sign(connection, server, &hashes, marker, *aof).await;
            identity = None;
            permissions = None;
        }

        Ok(Some(Opened { hashes, clocks, permissions, probe: identity.map(|identity| (sent, identity)) }))
    })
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
