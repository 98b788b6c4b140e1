//! Reads the ACL of the default user, which decides who can access a server and how its AOF is
//! replayed.

use std::sync::Arc;

use fred::interfaces::Resp3Frame;

use super::aof;
use super::check::CheckResult;
use super::permissions::{self, OptionalCommand};
use super::unread::{Unread, unread};
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::connection::Connection;
use crate::node::is_this_machine;

/// The fields of [`Readings`](super::Readings) that describe the default user.
#[derive(Default)]
pub(super) struct DefaultUserReadings {
    pub(super) open: Option<Result<bool, Unread>>,
    pub(super) may_replay: Option<bool>,
}

/// Reads the default user's ACL, if it affects who can access this server or how its AOF is
/// replayed.
pub(super) async fn examine_default_user(
    state: &NodeState,
    config: &RedisConfig,
    connection: &Arc<Connection>,
    server: &Server,
    permissions: &CheckResult,
) -> DefaultUserReadings {
    let affects_access = default_user_affects_access(state, config);
    let affects_replay = aof::replays_as_default_user(&server.version, server.is_valkey);
    if !affects_access && !affects_replay {
        return DefaultUserReadings::default();
    }

    let user = match permissions::may_send(&state.config, permissions, OptionalCommand::AclGetUser) {
        Ok(()) => default_user(connection).await,
        Err(why) => Err(why),
    };

    let mut readings = DefaultUserReadings::default();
    if affects_replay && let Ok(user) = &user {
        readings.may_replay = user.may_replay;
    }
    if affects_access {
        readings.open = Some(user.map(|user| user.is_open));
    }
    readings
}

pub(super) fn default_user_affects_access(state: &NodeState, config: &RedisConfig) -> bool {
    let login = &state.config.server.access.login;
    must_examine_default_user(&config.endpoint().host, login.username.as_deref(), login.password.is_some())
}

pub(super) struct DefaultUser {
    /// Whether the default user needs no password.
    pub(super) is_open: bool,
    may_replay: Option<bool>,
}

pub(super) async fn default_user(connection: &Connection) -> Result<DefaultUser, Unread> {
    let reply = connection.command("ACL", vec!["GETUSER".into(), "default".into()]).await;
    let frame = reply.map_err(|failure| unread(&failure))?;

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

/// Whether to check if the default user needs a password. A client that logs in as the default user
/// without a password already knows the answer. One that sends a password does not, because the
/// server may accept any password. For other users, the check is skipped if the server is on this
/// machine.
pub(super) fn must_examine_default_user(host: &str, username: Option<&str>, has_password: bool) -> bool {
    match username {
        None | Some("default") => has_password,
        Some(_) => !is_this_machine(host),
    }
}
