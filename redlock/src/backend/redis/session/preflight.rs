//! Reads a server's configuration for preflight. This takes three round trips, unless the handshake
//! has left a [`Preview`]. It needs no extra permissions, and avoids commands that the user is not
//! allowed to run. The handshake's readings precede the test of the permissions, so they rely on
//! those that the user is [expected](OptionalCommand::is_expected) to have.

mod aof;
mod check;
mod default_user;
mod findings;
mod judge;
mod memory;
mod pending_quarantine;
mod permissions;
mod replicated;
mod settings;
mod unread;

use std::sync::Arc;
use std::time::Duration;

use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::{BoxFuture, OptionFuture, join, join3, join4};

use super::aof::{IO_THREADS, may_reply_early};
use super::server_reads::{SettingReplies, info_text, read_clock};
use super::state::{NodeState, Session};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::transport::connection::Connection;
use crate::env::lock;
use crate::node::{ClockReading, Code, Examination};
use check::CheckResult;
pub(crate) use check::{Checked, May, SCRIPT};
use default_user::{
    DefaultUser, DefaultUserReadings, default_user, default_user_affects_access, examine_default_user,
};
use judge::Client;
pub(crate) use permissions::OptionalCommand;
pub(crate) use replicated::adapt_to_replication;
use settings::Settings;
use unread::Unread;

/// The maximum age of a [`Preview`]. An examination ignores an older one.
const MAX_PREVIEW_AGE: Duration = Duration::from_secs(2);

/// The data that the handshake has read ahead for an examination. The process id was checked both
/// before and after these reads.
#[derive(Debug)]
pub(crate) struct Preview {
    /// One reading from each round trip of the handshake.
    pub(crate) clocks: Vec<ClockReading>,
    pub(crate) permissions: Checked,
    /// Only present in a node's first session, for the examination that follows its first probe.
    /// They leave out whether the default user may replay the AOF, because only reports for
    /// operators use that, and reading it costs Redis 7.0 as much as the rest of a start.
    pub(crate) readings: Option<Readings>,
}

/// The words of each [`OptionalCommand`], in order.
fn optional_commands() -> Vec<Vec<Value>> {
    OptionalCommand::ALL.map(OptionalCommand::words).into()
}

/// Whether the result for the [`optional_commands`] shows that the user may run `SCAN`.
pub(crate) fn allows_scan(permissions: &Checked) -> bool {
    OptionalCommand::Scan.answer_in(permissions.may.as_deref()) == Some(May::Yes)
}

/// Checks which of the optional commands the user may run, for a [`Preview`]. This does not load a
/// script or access a key.
pub(crate) async fn permissions(connection: &Connection) -> Option<Checked> {
    check::check_early(connection, None, optional_commands()).await
}

/// The settings that [`EarlyReplies::interpret`] needs.
pub(crate) fn settings_to_read_ahead(config: &RedisConfig) -> Vec<&'static str> {
    if OptionalCommand::ConfigGet.is_expected(config) { judge::needed_settings() } else { Vec::new() }
}

/// The replies for a [`Preview`], from a round trip that does not know the server yet.
pub(crate) struct EarlyReplies {
    info: Result<Resp3Frame, Fault>,
    /// The result for the [`tested_commands`], followed by the [`optional_commands`].
    checked: Option<Checked>,
    /// Whether the default user affects who can access this server.
    needs_user: bool,
    /// `None` if it is not needed, or the permission is not expected.
    user: Option<Result<DefaultUser, Unread>>,
}

/// Sends the commands for a [`Preview`] at the first poll, except for the settings.
pub(crate) fn read_ahead<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
) -> BoxFuture<'a, EarlyReplies> {
    Box::pin(async move {
        let mut commands = tested_commands(&state.config);
        commands.extend(optional_commands());
        let check = check::check_early(connection, Some(permissions::main_key(&state.config)), commands);

        let needs_user = default_user_affects_access(state, config);
        let reads_user = needs_user && OptionalCommand::AclGetUser.is_expected(&state.config);
        let user = OptionFuture::from(reads_user.then(|| default_user(connection)));

        let (info, checked, user) = join3(connection.command("INFO", vec![]), check, user).await;
        EarlyReplies { info, checked, needs_user, user }
    })
}

impl EarlyReplies {
    /// Returns the permissions for the [`optional_commands`], and the readings if none is missing.
    pub(crate) fn interpret(
        self,
        state: &NodeState,
        server: &Server,
        settings: &SettingReplies,
    ) -> Option<(Checked, Option<Readings>)> {
        let may = self.checked.as_ref()?.may.as_deref();
        let optional = may.and_then(<[_]>::last_chunk::<{ OptionalCommand::ALL.len() }>).map(Vec::from);
        let permissions = Checked { refusal: None, may: optional };

        let readings = self.readings(state, server, settings, &CheckResult::ScriptReply(permissions.clone()));
        Some((permissions, readings))
    }

    /// Returns `None` if a read has failed, or if the user may read more than was expected.
    fn readings(
        self,
        state: &NodeState,
        server: &Server,
        settings: &SettingReplies,
        permissions: &CheckResult,
    ) -> Option<Readings> {
        let config = &state.config;
        let may_read_settings = permissions::may_send(config, permissions, OptionalCommand::ConfigGet);
        if may_read_settings.is_ok() && !OptionalCommand::ConfigGet.is_expected(config) {
            return None;
        }
        let settings = Settings::of(settings, &may_read_settings);

        let open = match permissions::may_send(config, permissions, OptionalCommand::AclGetUser) {
            _ if !self.needs_user => None,
            Ok(()) => Some(self.user?.map(|user| user.is_open)),
            Err(why) => Some(Err(why)),
        };
        let user = DefaultUserReadings { open, may_replay: None };

        let checked = CheckResult::ScriptReply(self.checked?);
        Readings::new(config, server, &self.info.ok()?, Ok(checked), settings, user).ok()
    }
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
    refusal: Option<Fault>,
    /// The permissions that the scripts need and the ACL denies.
    missing: Result<Vec<String>, Unread>,
    /// The commands that the scripts need and the server does not have.
    unknown: Vec<&'static str>,
    /// Whether the ACL certainly forbids `CLIENT TRACKING`.
    must_poll: bool,
    /// Whether the default user can log in without a password. `None` if that was not checked.
    open: Option<Result<bool, Unread>>,
    /// Whether the default user may run the commands in the append only file. `None` if unknown.
    may_replay: Option<bool>,
}

impl Readings {
    /// `checked` starts with the results for the [`tested_commands`].
    fn new(
        config: &RedisConfig,
        server: &Server,
        info: &Resp3Frame,
        checked: Result<CheckResult, Fault>,
        settings: Settings,
        user: DefaultUserReadings,
    ) -> Result<Self, Fault> {
        // The server may have become a replica since it was last identified.
        let info = info_text(info)?.to_owned();
        Server::from_info(&info, &info)?;
        let checked = checked?;

        let needed = permissions::needed(config);
        let missing = permissions::missing(&needed, &checked);
        let unknown = permissions::unknown(&needed, &checked);
        let may_track = checked.may().and_then(|may| may.get(needed.len()));
        let must_poll = may_track == Some(&May::No);
        let refusal = match checked {
            CheckResult::ScriptReply(checked) => checked.refusal,
            CheckResult::Lacks(_) | CheckResult::Unread(_) => None,
        };

        Ok(Self {
            info,
            may_reply_early: may_reply_early(server, settings.get(IO_THREADS).ok()),
            settings,
            refusal,
            missing,
            unknown,
            must_poll,
            open: user.open,
            may_replay: user.may_replay,
        })
    }
}

/// The commands that the scripts need, and then `CLIENT TRACKING`, which shows whether waiters can
/// be notified.
fn tested_commands(config: &RedisConfig) -> Vec<Vec<Value>> {
    let tracking = vec!["CLIENT".into(), "TRACKING".into(), "ON".into()];
    permissions::needed(config).into_iter().map(|need| need.words).chain([tracking]).collect()
}

/// Reads whatever the session's [`Preview`] lacks.
async fn complete_preview(
    state: &NodeState,
    session: &Session,
) -> Result<(Vec<ClockReading>, Readings), Fault> {
    let Session { config, connection, server, .. } = session;
    let (mut clocks, permissions) = match take_recent_preview(state, session) {
        Some(Preview { clocks, readings: Some(readings), .. }) => return Ok((clocks, readings)),
        Some(Preview { clocks, permissions, .. }) => (clocks, CheckResult::ScriptReply(permissions)),
        None => {
            let key = permissions::main_key(&state.config);
            let check = check::check(connection, server, key, optional_commands());
            let (first, permissions) = join(read_clock(state, connection), check).await;
            let first = first?;

            let second = read_clock(state, connection).await?;
            (vec![first, second], permissions?)
        }
    };

    let (last, readings) =
        join(read_clock(state, connection), read(state, config, connection, server, &permissions)).await;
    clocks.push(last?);
    Ok((clocks, readings?))
}

fn take_recent_preview(state: &NodeState, session: &Session) -> Option<Preview> {
    let preview = lock(&session.preview).take()?;
    let age = state.env.now().saturating_since(preview.clocks.last()?.taken);
    (age < MAX_PREVIEW_AGE).then_some(preview)
}

/// The round trips by which the server's speed is judged.
fn round_trips(clocks: &[ClockReading]) -> Vec<Duration> {
    let round_trips: Vec<_> = clocks.iter().map(|clock| clock.error().saturating_mul(2)).collect();

    // Two samples have no median, and one slow sample must not make the server look slow.
    if let [first, second] = round_trips[..] {
        return vec![first.min(second)];
    }
    round_trips
}

/// Reads the server's settings, and returns the findings on them.
pub(crate) async fn examine(state: &NodeState, session: &Session) -> Result<Examination, Fault> {
    let (clocks, readings) = complete_preview(state, session).await?;
    let client = Client {
        user: state.config.server.access.login.username.as_deref().unwrap_or("default"),
        host: &session.config.server.endpoints[0].host,
        has_tls: state.config.has_tls(),
        has_password: state.config.server.access.login.password.is_some(),
        has_guard: state.config.restart_guard,
        trusts_aof: state.config.trust_aof || state.config.expects_config_get,
        relies_on_read_only: relies_on_read_only(&state.config, &session.server),
    };

    let mut examination = judge::judge(&readings, &client);
    if let Some(field) = session.server.missing_id() {
        examination.findings.extend(judge::without_id(field, &readings.info));
    }
    if client.trusts_aof && examination.findings.iter().any(|found| found.is(Code::Durable)) {
        examination.findings.extend(pending_quarantine::finding(state, session).await?);
    }

    examination.aof = Some(aof::setup(&readings, client.user));
    examination.processes.extend(session.server.process());
    examination.expiring = state.dialer.expiring_certificates();
    examination.host = Some(session.config.endpoint().host);
    examination.eviction_policy = judge::eviction_policy(&readings.info).map(str::to_owned);
    examination.clock = clocks.iter().copied().min_by_key(ClockReading::error);
    examination.round_trips = round_trips(&clocks);
    Ok(examination)
}

/// Whether the user may run this command, or `None` if that is unknown. The test leaves no entry in
/// the `ACL LOG`.
pub(crate) async fn may_run(state: &NodeState, session: &Session, command: Vec<Value>) -> Option<May> {
    let key = permissions::main_key(&state.config);
    let checked = check::check(&session.connection, &session.server, key, vec![command]).await.ok()?;
    checked.may()?.first().copied()
}

/// Reads a setting that is not a secret, if the ACL permits that. It leaves no entry in the
/// `ACL LOG`.
pub(crate) async fn read_setting(state: &NodeState, session: &Session, name: &'static str) -> Option<String> {
    let key = permissions::main_key(&state.config);
    let checked = check::check(&session.connection, &session.server, key, optional_commands()).await.ok()?;
    let may_read = permissions::may_send(&state.config, &checked, OptionalCommand::ConfigGet);
    settings::read_one(&session.connection, name, may_read).await.ok()
}

/// Takes all readings in one pipeline. `permissions` says which of the [`optional_commands`] the
/// user may run.
fn read<'a>(
    state: &'a NodeState,
    config: &'a RedisConfig,
    connection: &'a Arc<Connection>,
    server: &'a Server,
    permissions: &'a CheckResult,
) -> BoxFuture<'a, Result<Readings, Fault>> {
    Box::pin(async move {
        let key = permissions::main_key(&state.config);
        let check = check::check(connection, server, key, tested_commands(&state.config));

        let may_read = permissions::may_send(&state.config, permissions, OptionalCommand::ConfigGet);
        let settings = Settings::read(connection, may_read);
        let user = examine_default_user(state, config, connection, server, permissions);
        let (info, checked, settings, user) =
            join4(connection.command("INFO", vec![]), check, settings, user).await;

        Readings::new(&state.config, server, &info?, checked, settings, user)
    })
}

/// Whether only a READONLY error would tell this client that the server has become a replica. The
/// restart guard sees the new master's marker, a client of sentinels checks the role after each
/// grant, and a member of a Cluster redirects.
fn relies_on_read_only(config: &RedisConfig, server: &Server) -> bool {
    !config.restart_guard && !config.topology.has_sentinels() && !server.is_member
}
