//! Reads `[lock.redlock]` and `[lock.redis]`.

pub(super) mod nodes;

use std::path::Path;

use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind, access, due, tls, unused};
use crate::api::builder::NodeConfig;
use crate::backend::access::login::Login;
use crate::backend::redis::RedisConfig;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::typos;

/// Reads the nodes of `[lock.redlock]`. Relative paths start in `folder`.
pub(super) fn read_nodes(table: &Table<'_>, folder: &Path) -> Result<Vec<NodeConfig>, ConfigError> {
    validate_cluster(table)?;
    let nodes = nodes::read(table, &read_common(table, folder)?)?;
    unused::refuse(table, &nodes)?;
    Ok(nodes)
}

/// Reads `[lock.redis]`: one Redis, a master behind sentinels, or a Cluster. Relative paths start
/// in `folder`.
pub(super) fn read_node(table: &Table<'_>, folder: &Path) -> Result<RedisConfig, ConfigError> {
    // The key is accepted for compatibility with due, but has no effect. Commands are never
    // repeated, because a repeated acquire may find the lock taken by its own first copy.
    table.get("maxRetries").map(|entry| entry.integer()).transpose()?;

    let common = read_common(table, folder)?;
    validate_cluster(table)?;
    let master_name = table.non_empty("masterName")?;
    let login = sentinel_login(table, master_name.is_some(), folder)?;

    let Some(entry) = table.get("addrs") else {
        return match master_name {
            None => Ok(common),
            Some((entry, _)) => Err(entry.error(
                ConfigErrorKind::Incomplete,
                "there are no addrs; with masterName they are the sentinels, such as [\"10.0.0.1:26379\", ...]",
            )),
        };
    };
    let texts: Vec<_> = entry.list()?.into_iter().map(|(text, line)| (due::with_host(&text), line)).collect();
    let addresses = addresses(&entry, &texts)?;
    let seeds = texts.iter().map(|(text, _)| text.as_str());

    // With a master's name, the addresses are its sentinels.
    if let Some((name_entry, name)) = master_name {
        let mut node = RedisConfig::sentinel(name, seeds).map_err(|problem| match problem {
            StoreConfigError::Setting { key: "masterName", .. } => name_entry.invalid(problem.to_string()),
            problem => entry.error(ConfigErrorKind::InvalidValue, problem.to_string()),
        })?;
        node.sentinel_login = login;
        return Ok(node.completed_by(&common));
    }

    if let [only] = addresses.as_slice() {
        return Ok(only.clone().completed_by(&common));
    }

    if let Some(cluster) = table.get("cluster")
        && !cluster.boolean()?
    {
        let problem =
            "several addrs are treated as a Redis Cluster; independent masters belong in [lock.redlock]";
        return Err(cluster.error(ConfigErrorKind::InvalidValue, problem));
    }

    // A Cluster only has database 0, so `db` is ignored, as in due.
    let cluster = RedisConfig::cluster(seeds)
        .map_err(|problem| entry.error(ConfigErrorKind::InvalidValue, problem.to_string()))?;
    Ok(cluster.completed_by(&common.db(0)))
}

/// Fails if `masterName` contradicts `cluster = true`.
fn validate_cluster(table: &Table<'_>) -> Result<(), ConfigError> {
    let Some(cluster) = table.get("cluster") else { return Ok(()) };
    if cluster.boolean()? && table.non_empty("masterName")?.is_some() {
        let problem = "a Redis Cluster has no sentinels; remove masterName";
        return Err(cluster.error(ConfigErrorKind::InvalidValue, problem));
    }

    Ok(())
}

/// The credentials for the sentinels.
fn sentinel_login(table: &Table<'_>, has_master: bool, folder: &Path) -> Result<Login, ConfigError> {
    let (user_entry, username) = table.non_empty("sentinelUsername")?.unzip();
    let (password_entry, password) = access::text_or_file(table, "sentinelPassword", folder)?.unzip();

    if !has_master && let Some(entry) = user_entry.or(password_entry) {
        let problem =
            format!("{} is set but masterName is not; set masterName if addrs are sentinels", entry.key);
        return Err(entry.error(ConfigErrorKind::Incomplete, problem));
    }

    Ok(Login { username: username.map(str::to_owned), password })
}

/// Reads `addrs` as separate servers. There must be at least one.
fn addresses(entry: &Entry<'_>, texts: &[(String, Option<usize>)]) -> Result<Vec<RedisConfig>, ConfigError> {
    if texts.is_empty() {
        return Err(entry.error(
            ConfigErrorKind::InvalidValue,
            "there are no addresses; expected one, such as [\"127.0.0.1:6379\"]",
        ));
    }

    texts
        .iter()
        .map(|(text, line)| {
            parse_address(text)
                .map_err(|problem| entry.error(ConfigErrorKind::InvalidValue, problem).on_line(*line))
        })
        .collect()
}

/// Reads `host:port`. For other known formats, the error says where they belong.
fn parse_address(text: &str) -> Result<RedisConfig, String> {
    RedisConfig::refuse_foreign_topology(text).map_err(|error| error.to_string())?;
    RedisConfig::refuse_foreign_format(text)
        .map_err(|error| format!("{error} in nodes of [lock.redlock]"))?;
    if text.contains("://") {
        let problem = "expected host:port; a URL belongs in [lock.redlock]: nodes = [\"redis://...\"]";
        return Err(problem.to_owned());
    }

    if text.contains([',', ';']) {
        return Err(typos::SEVERAL.to_owned());
    }

    RedisConfig::from_address(text).ok_or_else(|| nodes::ADDRESS_EXPECTED.to_owned())
}

/// Reads the settings that apply to every Redis in a table. The address is the default of due.
fn read_common(table: &Table<'_>, folder: &Path) -> Result<RedisConfig, ConfigError> {
    let mut common = RedisConfig::new(due::HOST);
    if let Some(entry) = table.get("prefix") {
        common = common.prefix(entry.text()?);
        common.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }

    if let Some(entry) = table.get("db") {
        let Ok(db) = u32::try_from(entry.integer()?) else {
            return Err(entry.invalid(format!("expected the number of a database, 0 to {}", u32::MAX)));
        };
        common = common.db(db);
    }

    let username = table.non_empty("username")?;
    let password = access::password(table, true, folder)?;
    if let Some((entry, _)) = &username
        && password.is_none()
    {
        return Err(entry.error(
            ConfigErrorKind::Incomplete,
            "there is a username but no password, so the client would not log in; give both (a nopass user \
             accepts any password)",
        ));
    }

    let username = username.map(|(_, username)| username.to_owned());
    common.server.access.login = Login { username, password: password.map(|(_, password)| password) };
    common.server.access.tls = tls::read(table, folder)?;
    Ok(common)
}
