//! Reads a server's configuration for preflight. This takes three round trips, unless the handshake
//! has left a [`Preview`]. It needs no extra permissions, and avoids commands that the user is not
//! allowed to run.

mod aof;
mod check;
mod findings;
mod judge;
mod memory;
mod permissions;
mod replicated;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::{BoxFuture, join, join4};

use super::aof::{IO_THREADS, judge_restart, may_reply_early, read_replay, read_settings};
use super::marker::{self, Marker};
use super::server_reads::{info_text, read_clock};
use super::state::{NodeState, Session};
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::scripts::hash_of;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::Connection;
use crate::env::lock;
use crate::node::{ClockReading, Code, Examination, Finding};
use check::CheckResult;
pub(crate) use check::{Checked, SCRIPT};
use judge::{Client, Unread};
pub(crate) use replicated::adapt_to_replication;
use settings::Settings;

/// The maximum age of a [`Preview`]. An examination ignores an older one.
const MAX_PREVIEW_AGE: Duration = Duration::from_secs(2);

/// The data that the handshake has read ahead for an examination. The process id was checked both
/// before and after these reads.
#[derive(Debug)]
pub(crate) struct Preview {
    pub(crate) clocks: [ClockReading; 2],
    pub(crate) permissions: Checked,
    /// Only present in a node's first session. The next probe discards them, so they are never
    /// older than the latest probe.
    pub(crate) readings: Option<Readings>,
}

/// The commands that an examination sends only if they are permitted.
fn optional_commands() -> [Vec<Value>; 2] {
    [
        vec!["CONFIG".into(), "GET".into(), "appendfsync".into()],
        vec!["ACL".into(), "GETUSER".into(), "default".into()],
    ]
}

/// Checks which of the optional commands the user may run, for a [`Preview`]. This does not load a
/// script or access a key.
pub(crate) async fn permissions(connection: &Connection) -> Option<Checked> {
    // Use one call per command. A single call would have eleven words, and a server closes an
    // unauthenticated connection if a command has more than ten.
    let hash = hash_of(SCRIPT);
    let [config, acl] = optional_commands()
        .map(|command| connection.command("EVALSHA", check::arguments(&hash, None, &[command])));
    let (config, acl) = join(config, acl).await;

    let config = check::read(&config.ok()?)?;
    let acl = check::read(&acl.ok()?)?;
    let may = config.may.zip(acl.may).map(|(config, acl)| [config, acl].concat());
    Some(Checked { refusal: None, may })
}

/// Takes the readings of a [`Preview`]. All commands are sent at the first poll.
pub(crate) async fn read_ahead(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    server: &Server,
    permissions: Checked,
) -> Option<Readings> {
    read(state, config, connection, server, &CheckResult::ScriptReply(permissions)).await.ok()
}

/// The server's status and settings, as far as the ACL allows reading them.
#[derive(Debug)]
pub(crate) struct Readings {
    info: String,
    settings: Settings,
    /// Whether I/O threads may reply before the AOF is written. Also set if that depends on a
    /// setting that could not be read.
    may_reply_early: bool,
    /// The server's error reply to a test write, if it refused that write.
    refusal: Option<Failure>,
    /// The permissions that the scripts need and the ACL denies.
    missing: Result<Vec<String>, Unread>,
    /// Whether the ACL certainly forbids `CLIENT TRACKING`.
    must_poll: bool,
    /// Whether the default user can log in without a password. `None` if that was not checked.
    open: Option<Result<bool, Unread>>,
    /// Whether the default user may run the commands in the append only file. `None` if unknown.
    may_replay: Option<bool>,
}

/// Reads whatever the session's [`Preview`] lacks.
async fn complete_preview(
    state: &NodeState,
    session: &Session,
) -> Result<(Vec<ClockReading>, Readings), Failure> {
    let Session { config, connection, server, .. } = session;
    let ([first, second], permissions) = match take_recent_preview(state, session) {
        Some(Preview { clocks: [first, second], readings: Some(readings), .. }) => {
            // Use the faster of the two round trips. Two samples have no median, and one slow
            // sample must not make the server look slow.
            let faster = if first.error() < second.error() { first } else { second };
            return Ok((vec![faster], readings));
        }
        Some(Preview { clocks, permissions, .. }) => (clocks, CheckResult::ScriptReply(permissions)),
        None => {
            let key = permissions::main_key(&state.config);
            let check = check::check(connection, server, key, optional_commands().into());
            let (first, permissions) = join(read_clock(state, connection), check).await;
            let first = first?;

            let second = read_clock(state, connection).await?;
            ([first, second], permissions?)
        }
    };

    let (third, readings) =
        join(read_clock(state, connection), read(state, config, connection, server, &permissions)).await;
    Ok((vec![first, second, third?], readings?))
}

fn take_recent_preview(state: &NodeState, session: &Session) -> Option<Preview> {
    let preview = lock(&session.preview).take()?;
    let age = state.env.now().saturating_since(preview.clocks[1].taken);
    (age < MAX_PREVIEW_AGE).then_some(preview)
}

/// Reads the server's settings, and returns the findings on them.
pub(crate) async fn examine(state: &NodeState, session: &Session) -> Result<Examination, Failure> {
    let (clocks, readings) = complete_preview(state, session).await?;
    let client = Client {
        user: state.config.access.login.username.as_deref().unwrap_or("default"),
        host: &session.config.host,
        has_tls: state.config.has_tls(),
        has_password: state.config.access.login.password.is_some(),
        has_guard: state.config.restart_guard,
        trusts_aof: state.config.trust_aof || state.config.expects_config_get,
        relies_on_read_only: relies_on_read_only(&state.config, &session.server),
    };

    let mut examination = judge::judge(&readings, &client);
    if let Some(field) = session.server.missing_id() {
        examination.findings.extend(judge::without_id(field, &readings.info));
    }
    if client.trusts_aof && examination.findings.iter().any(|found| found.is(Code::Durable)) {
        examination.findings.extend(pending_quarantine(state, session).await?);
    }

    examination.aof = Some(aof::setup(&readings, client.user));
    examination.processes.extend(session.server.process());
    examination.expiring = state.dialer.expiring_certificates();
    examination.host = Some(session.config.host.clone());
    examination.eviction_policy = judge::eviction_policy(&readings.info).map(str::to_owned);
    examination.clock = clocks.iter().copied().min_by_key(ClockReading::error);
    examination.round_trips = clocks.iter().map(|clock| clock.error().saturating_mul(2)).collect();
    Ok(examination)
}

/// Whether the ACL certainly forbids this command. The test leaves no entry in the `ACL LOG`.
pub(crate) async fn is_denied(state: &NodeState, session: &Session, command: Vec<Value>) -> bool {
    let key = permissions::main_key(&state.config);
    let checked = check::check(&session.connection, &session.server, key, vec![command]).await;
    checked.is_ok_and(|checked| checked.may() == Some(&[check::May::No]))
}

/// Reads a setting that is not a secret, if the ACL permits that. It leaves no entry in the
/// `ACL LOG`.
pub(crate) async fn read_setting(state: &NodeState, session: &Session, name: &'static str) -> Option<String> {
    let key = permissions::main_key(&state.config);
    let checked =
        check::check(&session.connection, &session.server, key, optional_commands().into()).await.ok()?;
    let may_read = permissions::may_send(&state.config, &checked, 0, permissions::CONFIG_GET);
    settings::read_one(&session.connection, name, may_read).await.ok()
}

/// Reports why `trustAof` does not trust a restarted server. This only works until the quarantine
/// starts, because its new marker replaces the evidence.
async fn pending_quarantine(state: &NodeState, session: &Session) -> Result<Option<Finding>, Failure> {
    let Session { connection, server, marker, .. } = session;
    let Marker::Unmarked { earlier: Some(text), .. } = marker else { return Ok(None) };
    let has_restarted = text.process != server.run_id;
    if !has_restarted {
        return Ok(None);
    }

    let (settings, replay) = join(read_settings(connection), read_replay(connection)).await;
    let verdict = judge_restart(state, server, text, settings?.mode(server), replay?);

    // If another client has replaced the marker in the meantime, it may also have removed the
    // evidence, so report nothing.
    let current = marker::read(connection, server).await?;
    if current != *marker {
        return Ok(None);
    }
    Ok(aof::distrust(verdict))
}

/// Takes all readings in one pipeline. `permissions` says which of the [`optional_commands`] the
/// user may run.
fn read<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    server: &'a Server,
    permissions: &'a CheckResult,
) -> BoxFuture<'a, Result<Readings, Failure>> {
    Box::pin(async move {
        // Also check `CLIENT TRACKING`, which shows whether waiters can be notified.
        let needed = permissions::needed(&state.config);
        let tracking = vec!["CLIENT".into(), "TRACKING".into(), "ON".into()];
        let commands = needed.iter().map(|need| need.words.clone()).chain([tracking]).collect();
        let check = check::check(connection, server, permissions::main_key(&state.config), commands);

        let may_read = permissions::may_send(&state.config, permissions, 0, permissions::CONFIG_GET);
        let settings = Settings::read(connection, may_read);
        let user = examine_default_user(state, config, connection, server, permissions);
        let (info, checked, settings, user) =
            join4(connection.command("INFO", vec![]), check, settings, user).await;

        // The server may have become a replica since it was last identified.
        let info = info_text(&info?)?.to_owned();
        Server::from_info(&info, &info)?;
        let checked = checked?;

        let missing = permissions::missing(&needed, &checked);
        let may_track = checked.may().and_then(|may| may.get(needed.len()));
        let must_poll = may_track == Some(&check::May::No);
        let refusal = match checked {
            CheckResult::ScriptReply(checked) => checked.refusal,
            CheckResult::Lacks(_) | CheckResult::Unread(_) => None,
        };

        Ok(Readings {
            info,
            may_reply_early: may_reply_early(server, settings.get(IO_THREADS).ok()),
            settings,
            refusal,
            missing,
            must_poll,
            open: user.open,
            may_replay: user.may_replay,
        })
    })
}

/// Whether only a READONLY error would tell this client that the server has become a replica. The
/// restart guard sees the new master's marker, a client of sentinels checks the role after each
/// grant, and a member of a Cluster redirects.
fn relies_on_read_only(config: &RedisConfig, server: &Server) -> bool {
    !config.restart_guard && !config.topology.has_sentinels() && !server.is_member
}

/// The fields of [`Readings`] that describe the default user.
#[derive(Default)]
struct DefaultUserReadings {
    open: Option<Result<bool, Unread>>,
    may_replay: Option<bool>,
}

/// Reads the default user's ACL, if it affects who can access this server or how its AOF is
/// replayed.
async fn examine_default_user(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    server: &Server,
    permissions: &CheckResult,
) -> DefaultUserReadings {
    let login = &state.config.access.login;
    let affects_access =
        judge::must_examine_default_user(&config.host, login.username.as_deref(), login.password.is_some());
    let affects_replay = aof::replays_as_default_user(&server.compatible);
    if !affects_access && !affects_replay {
        return DefaultUserReadings::default();
    }

    let may_read = permissions::may_send(&state.config, permissions, 1, permissions::ACL_GETUSER);
    let user = default_user(connection, may_read).await;

    let mut readings = DefaultUserReadings::default();
    if affects_replay && let Ok(user) = &user {
        readings.may_replay = user.may_replay;
    }
    if affects_access {
        readings.open = Some(user.map(|user| user.is_open));
    }
    readings
}

struct DefaultUser {
    /// Whether the default user needs no password.
    is_open: bool,
    may_replay: Option<bool>,
}

async fn default_user(connection: &Arc<Connection>, may: Result<(), Unread>) -> Result<DefaultUser, Unread> {
    may?;
    let frame = query(connection, "ACL", vec!["GETUSER".into(), "default".into()]).await?;

    // The reply contains hashes of passwords. Only the flags and permissions are read.
    let Resp3Frame::Array { data, .. } = &frame else { return Err(Unread::new("no list of flags")) };
    let Some(flags) = value_after(data, "flags").and_then(reply::texts) else {
        return Err(Unread::new("its reply to ACL GETUSER has no flags"));
    };
    let commands = value_after(data, "commands").and_then(reply::text);
    let keys = value_after(data, "keys").and_then(reply::text);

    Ok(DefaultUser {
        is_open: flags.contains(&"nopass") && flags.contains(&"on"),
        may_replay: commands.zip(keys).and_then(|(commands, keys)| aof::may_replay(commands, keys)),
    })
}

fn value_after<'a>(items: &'a [Resp3Frame], name: &str) -> Option<&'a Resp3Frame> {
    let index = items.iter().position(|item| reply::text(item) == Some(name))?;
    items.get(index + 1)
}

async fn query(
    connection: &Arc<Connection>,
    name: &'static str,
    arguments: Vec<Value>,
) -> Result<Resp3Frame, Unread> {
    connection.command(name, arguments).await.map_err(|failure| judge::unread(&failure))
}
