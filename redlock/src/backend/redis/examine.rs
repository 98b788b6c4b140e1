//! Reads how a server is set up, for preflight, in three round trips. It needs only the rights that every node
//! needs, and tries nothing that the user may not do.

mod aof;
mod check;
mod judge;
mod rights;

use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::{join, join_all, join5};

use super::aof::{REPAIR_LIMIT, judge_restart, read_mode};
use super::connection::Connection;
use super::failure::not_redis;
use super::identity::{Server, field};
use super::link::{Core, Session};
use super::marker::Marker;
use super::reply;
use crate::backend::common::failure::Failure;
use crate::id::Instant;
use crate::node::{ClockReading, Examination, FindingKind};
use check::CheckResult;
use judge::{Client, Unread};

/// Settings that INFO does not tell. None of them is a secret, and no other setting may be read.
const SETTINGS: [&str; 5] = ["appendfsync", "save", "timeout", "maxclients", "stop-writes-on-bgsave-error"];

/// A server's description of itself, as far as the ACL permits reading it.
struct Readings {
    info: String,
    /// In the order of [`SETTINGS`].
    settings: [Result<String, Unread>; SETTINGS.len()],
    /// Whether it starts from a log whose end is missing (`aof-load-truncated`).
    loads_truncated_log: bool,
    /// Whether it cuts a damaged end from its log when it starts.
    repairs_log: bool,
    /// The error reply with which it refuses every write, if it does.
    refusal: Option<String>,
    /// The rights that the scripts need and the ACL denies.
    missing: Result<Vec<String>, Unread>,
    /// Whether the ACL certainly forbids `CLIENT TRACKING`.
    must_poll: bool,
    /// Whether the default user gets in without a password; `None`: it was not asked for.
    open: Option<Result<bool, Unread>>,
    /// Whether the default user may run what the append only file contains; `None`: unknown.
    may_replay: Option<bool>,
}

pub(super) async fn examine(core: &Core, session: &Session) -> Result<Examination, Failure> {
    let connection = &session.connection;
    let time = || time(core, connection);
    let times = async { Ok::<_, Failure>([time().await?, time().await?, time().await?]) };
    let (times, readings) = join(times, read(core, session)).await;
    let (times, readings) = (times?, readings?);

    let client = Client {
        user: core.config.access.login.username.as_deref().unwrap_or("default"),
        host: &session.config.host,
        has_tls: core.config.has_tls(),
        has_password: core.config.access.login.password.is_some(),
        has_guard: core.config.restart_guard,
        trusts_aof: core.config.trust_aof || core.config.expects_config_get,
    };
    let mut examination = Examination::new(judge::judge(&readings, &client));
    if let Some(field) = session.server.missing_id() {
        examination.findings.extend(judge::without_id(field, &readings.info));
    }
    if client.trusts_aof && examination.findings.iter().any(|kind| matches!(kind, FindingKind::Durable)) {
        examination.findings.extend(pending_quarantine(core, session).await?);
    }
    examination.aof = Some(aof::setup(&readings, client.user));
    examination.processes.extend(session.server.process());
    examination.expiring = core.dialer.expiring_certificates();
    examination.host = Some(session.config.host.clone());
    examination.eviction_policy = judge::eviction_policy(&readings.info).map(str::to_owned);
    examination.clock = times.iter().map(Time::clock).min_by_key(ClockReading::error);
    examination.round_trips = times.iter().map(Time::round_trip).collect();
    Ok(examination)
}

/// The cause for which `trustAof` distrusts a restarted server. The new marker of a quarantine replaces the evidence.
async fn pending_quarantine(core: &Core, session: &Session) -> Result<Option<FindingKind>, Failure> {
    let Session { connection, server, marker, .. } = session;
    match marker {
        Marker::Unmarked { earlier: Some(text), .. } if text.process != server.run_id => {
            let mode = read_mode(connection, server).await?;
            let verdict = judge_restart(core, connection, server, text, mode).await?;
            let is_pending = super::marker::read(connection, server).await? == *marker;
            Ok(aof::distrust(verdict).filter(|_| is_pending))
        }
        _ => Ok(None),
    }
}

/// A reply to TIME.
struct Time {
    micros: u64,
    sent: Instant,
    received: Instant,
}

impl Time {
    fn clock(&self) -> ClockReading {
        ClockReading::new(self.micros, self.sent, self.received)
    }

    fn round_trip(&self) -> Duration {
        self.received.saturating_since(self.sent)
    }
}

async fn time(core: &Core, connection: &Arc<Connection>) -> Result<Time, Failure> {
    let sent = core.env.now();
    let frame = connection.command("TIME", vec![]).await?;
    let received = core.env.now();
    let micros = reply::time(&frame).ok_or_else(|| not_redis("its reply to TIME is malformed"))?;
    core.sample(micros, sent);
    Ok(Time { micros, sent, received })
}

/// Finds out first what may be read, and then reads all of it at once.
async fn read(core: &Core, session: &Session) -> Result<Readings, Failure> {
    let connection = &session.connection;
    let needed = rights::needed(&core.config);
    // Two further commands show whether the remaining facts may be read, and one whether waiters are notified.
    let commands = needed.iter().map(|need| need.words.clone()).chain([
        vec!["CONFIG".into(), "GET".into(), SETTINGS[0].into()],
        vec!["ACL".into(), "GETUSER".into(), "default".into()],
        vec!["CLIENT".into(), "TRACKING".into(), "ON".into()],
    ]);
    let checked = check::check(session, rights::main_key(&core.config), commands.collect());
    let (info, checked) = join(connection.command("INFO", vec![]), checked).await;
    let info = info?;
    let info = reply::text(&info).ok_or_else(|| not_redis("its reply to INFO is not text"))?.to_owned();
    // The server may have become a replica since it was last judged.
    Server::judge(&info, &info)?;
    let checked = checked?;

    let may =
        |index: usize, right: &str| rights::may_ask(&core.config, &checked, needed.len() + index, right);
    let (may_read, may_look_up) = (may(0, rights::CONFIG_GET), may(1, rights::ACL_GETUSER));
    let settings = join_all(SETTINGS.map(|name| setting(connection, name, may_read.clone())));
    let pauses = setting(connection, "no-appendfsync-on-rewrite", may_read.clone());
    let truncated = setting(connection, "aof-load-truncated", may_read.clone());
    let repair_limit = setting(connection, REPAIR_LIMIT, may_read.clone());
    let asks_for_default = judge::asks_for_default_user(
        &session.config.host,
        core.config.access.login.username.as_deref(),
        core.config.access.login.password.is_some(),
    );
    let replays_as_default = field(&info, "redis_version").is_some_and(aof::replays_as_default_user);
    let user = async {
        match asks_for_default || replays_as_default {
            true => Some(default_user(connection, may_look_up).await),
            false => None,
        }
    };
    let (mut settings, pauses, truncated, repair_limit, user) =
        join5(settings, pauses, truncated, repair_limit, user).await;
    let may_replay =
        user.as_ref().filter(|_| replays_as_default).and_then(|user| user.as_ref().ok()?.may_replay);
    let open = user.filter(|_| asks_for_default).map(|user| user.map(|user| user.is_open));
    let loads_truncated_log = truncated.as_deref() == Ok("yes");
    let repairs_log = repair_limit.is_ok_and(|bytes| bytes != "0");
    // With this setting nothing is synced while the server writes a snapshot or rewrites its log.
    if let (Some(Ok(fsync)), Ok("yes")) = (settings.first_mut(), pauses.as_deref())
        && fsync == "always"
    {
        fsync.push_str(", no-appendfsync-on-rewrite yes");
    }
    let settings = settings.try_into().map_err(|_| not_redis("a reply is missing"))?;
    let missing = rights::missing(&needed, &checked);
    let must_poll = checked.may().and_then(|may| may.get(needed.len() + 2)) == Some(&check::May::No);
    let refusal = match checked {
        CheckResult::ScriptReply(checked) => checked.refusal,
        CheckResult::Lacks(_) | CheckResult::Unread(_) => None,
    };
    Ok(Readings {
        info,
        settings,
        loads_truncated_log,
        repairs_log,
        refusal,
        missing,
        must_poll,
        open,
        may_replay,
    })
}

async fn setting(
    connection: &Arc<Connection>,
    name: &'static str,
    may: Result<(), Unread>,
) -> Result<String, Unread> {
    may?;
    let frame = ask(connection, "CONFIG", vec!["GET".into(), name.into()]).await?;
    judge::setting(reply::texts(&frame).as_deref(), name)
}

struct DefaultUser {
    /// Whether it gets in without a password.
    is_open: bool,
    may_replay: Option<bool>,
}

async fn default_user(connection: &Arc<Connection>, may: Result<(), Unread>) -> Result<DefaultUser, Unread> {
    may?;
    let frame = ask(connection, "ACL", vec!["GETUSER".into(), "default".into()]).await?;
    // The reply contains hashes of passwords. Only the flags and permissions are read.
    let Resp3Frame::Array { data, .. } = &frame else { return Err(Unread::new("no list of flags")) };
    let value = |name| data.get(data.iter().position(|item| reply::text(item) == Some(name))? + 1);
    let flags = value("flags").and_then(reply::texts);
    let flags = flags.ok_or_else(|| Unread::new("its reply to ACL GETUSER has no flags"))?;
    let rules = value("commands").and_then(reply::text).zip(value("keys").and_then(reply::text));
    Ok(DefaultUser {
        is_open: flags.contains(&"nopass") && flags.contains(&"on"),
        may_replay: rules.and_then(|(commands, keys)| aof::may_replay(commands, keys)),
    })
}

async fn ask(
    connection: &Arc<Connection>,
    name: &'static str,
    arguments: Vec<Value>,
) -> Result<Resp3Frame, Unread> {
    connection.command(name, arguments).await.map_err(|failure| judge::unread(&failure.detail))
}
