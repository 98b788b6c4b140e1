//! Reads `[lock.redlock]` and `[lock.redis]`.

pub(super) mod nodes;

use std::path::Path;

use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind, DUE_PREFIX, access, tls};
use crate::api::builder::NodeConfig;
use crate::backend::common::login::Login;
use crate::backend::redis::{RedisConfig, RedisConfigError};

/// The default host of due.
const DUE_HOST: &str = "127.0.0.1";

/// Reads the nodes of `[lock.redlock]`. Relative paths start in `folder`.
pub(super) fn read_nodes(table: &Table<'_>, folder: &Path) -> Result<Vec<NodeConfig>, ConfigError> {
    validate_cluster(table)?;
    nodes::read(table, &read_common(table, RedisConfig::DEFAULT_PREFIX, folder)?)
}

/// Reads `[lock.redis]`: one Redis, a master behind sentinels, or a Cluster. Relative paths start in
/// `folder`.
pub(super) fn read_node(table: &Table<'_>, folder: &Path) -> Result<RedisConfig, ConfigError> {
    // The key is accepted for compatibility with due, but has no effect. Commands are never repeated, because
    // a repeated acquire may find the lock taken by its own first copy.
    table.get("maxRetries").map(|entry| entry.integer()).transpose()?;
    let common = read_common(table, DUE_PREFIX, folder)?;
    validate_cluster(table)?;
    let master_name = table.filled("masterName")?;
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
    let texts = entry.texts()?;
    let addresses = addresses(&entry, &texts)?;
    let several = || texts.iter().map(|&(text, _)| text);
    let refused = |problem: RedisConfigError| entry.error(ConfigErrorKind::InvalidValue, problem.to_string());
    match (master_name, addresses.as_slice()) {
        (Some((name_entry, name)), _) => {
            let mut node = RedisConfig::sentinel(name, several()).map_err(|problem| match problem {
                RedisConfigError::MasterName => name_entry.invalid(problem.to_string()),
                problem => refused(problem),
            })?;
            node.sentinel_login = login;
            Ok(node.completed_by(&common))
        }
        (None, [one]) => Ok(one.clone().completed_by(&common)),
        // A Cluster only has database 0, so `db` is ignored, as in due.
        (None, _) => {
            if let Some(cluster) = table.get("cluster")
                && !cluster.boolean()?
            {
                let problem =
                    "several addrs are a Redis Cluster; independent masters belong in [lock.redlock]";
                return Err(cluster.error(ConfigErrorKind::InvalidValue, problem));
            }
            refuse_guard(table)?;
            Ok(RedisConfig::cluster(several()).map_err(refused)?.completed_by(&common.db(0)))
        }
    }
}

/// Fails if another key contradicts `cluster = true`.
fn validate_cluster(table: &Table<'_>) -> Result<(), ConfigError> {
    let Some(cluster) = table.get("cluster") else { return Ok(()) };
    let has_guard = table.boolean("restartGuard")? == Some(true);
    let problem = match cluster.boolean()? {
        true if has_guard => "a Redis Cluster has no restart guard; remove restartGuard = true",
        true if table.filled("masterName")?.is_some() => {
            "a Redis Cluster has no sentinels; remove masterName"
        }
        _ => return Ok(()),
    };
    Err(cluster.error(ConfigErrorKind::InvalidValue, problem))
}

/// Fails if the restart guard is requested but not available.
fn refuse_guard(table: &Table<'_>) -> Result<(), ConfigError> {
    match table.get("restartGuard") {
        Some(entry) if entry.boolean()? => Err(entry.error(
            ConfigErrorKind::InvalidValue,
            "several addrs are a Redis Cluster, which cannot have a restart guard; expected false, one \
             address, or independent masters in [lock.redlock]",
        )),
        _ => Ok(()),
    }
}

/// The credentials for the sentinels.
fn sentinel_login(table: &Table<'_>, has_master: bool, folder: &Path) -> Result<Login, ConfigError> {
    let (user_entry, username) = table.filled("sentinelUsername")?.unzip();
    let (password_entry, password) = access::text_or_file(table, "sentinelPassword", folder)?.unzip();
    if let Some(entry) = user_entry.or(password_entry).filter(|_| !has_master) {
        let problem =
            format!("{} is set but masterName is not; set masterName if addrs are sentinels", entry.key);
        return Err(entry.error(ConfigErrorKind::Incomplete, problem));
    }
    Ok(Login { username: username.map(str::to_owned), password })
}

/// Reads `addrs` as separate servers. There must be at least one.
fn addresses(entry: &Entry<'_>, texts: &[(&str, Option<usize>)]) -> Result<Vec<RedisConfig>, ConfigError> {
    if texts.is_empty() {
        return Err(entry.error(
            ConfigErrorKind::InvalidValue,
            "there are no addresses; expected one, such as [\"127.0.0.1:6379\"]",
        ));
    }
    let address = |&(text, line): &(&str, Option<usize>)| {
        let refused = |problem: &str| entry.error(ConfigErrorKind::InvalidValue, problem).on_line(line);
        RedisConfig::refuse_sentinel_format(text).map_err(|error| refused(&error.to_string()))?;
        RedisConfig::refuse_foreign_format(text)
            .map_err(|error| refused(&format!("{error} in nodes of [lock.redlock]")))?;
        if text.contains("://") {
            let problem = "expected host:port; a URL belongs in [lock.redlock]: nodes = [\"redis://...\"]";
            return Err(refused(problem));
        }
        RedisConfig::from_address(text).ok_or_else(|| refused(nodes::ADDRESS_EXPECTED))
    };
    texts.iter().map(address).collect()
}

/// Reads the settings that apply to every Redis in a table. The address is the default of due.
fn read_common(table: &Table<'_>, prefix: &str, folder: &Path) -> Result<RedisConfig, ConfigError> {
    let mut common = RedisConfig::new(DUE_HOST).prefix(prefix);
    if let Some(entry) = table.get("prefix") {
        common = common.prefix(entry.text()?);
        common.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }
    if let Some(entry) = table.get("db") {
        let expected = || entry.invalid(format!("expected the number of a database, 0 to {}", u32::MAX));
        common = common.db(u32::try_from(entry.integer()?).map_err(|_| expected())?);
    }
    let (username, password) = (table.filled("username")?, access::password(table, true, folder)?);
    if let (Some((entry, _)), None) = (&username, &password) {
        return Err(entry.error(
            ConfigErrorKind::Incomplete,
            "there is a username but no password, so that nobody would be logged in; give both \
             (a user without a password, nopass, accepts any)",
        ));
    }
    let username = username.map(|(_, username)| username.to_owned());
    common.access.login = Login { username, password: password.map(|(_, password)| password) };
    common.access.tls = tls::read(table, folder)?;
    Ok(common)
}
