//! Reads `[lock.memcache]`, with the keys and defaults of due.

use std::path::Path;

use super::access;
use super::document::{Entry, Table};
use super::tls;
use super::{ConfigError, ConfigErrorKind};
use crate::backend::common::login::Login;
use crate::backend::memcached::{MemcachedConfig, MemcachedConfigError};

/// The default prefix of due.
const DUE_PREFIX: &str = "due:lock";
/// The default host of due.
const DUE_HOST: &str = "127.0.0.1";

/// Reads one server, or several among which the keys are distributed as in due. Relative paths start in
/// `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<MemcachedConfig, ConfigError> {
    let mut config = match table.get("addrs") {
        None => MemcachedConfig::new(DUE_HOST),
        Some(entry) => servers(&entry)?,
    };
    if config.is_sharded() {
        refuse_guard(table)?;
    }
    config = config.prefix(DUE_PREFIX);
    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        config.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }
    if let Some((entry, login)) = login(table, folder)? {
        config.access.login = login;
        config
            .validate()
            .map_err(|problem| entry.error(ConfigErrorKind::InvalidValue, problem.to_string()))?;
    }
    Ok(match tls::read(table, folder)? {
        Some(files) => config.tls(files),
        None => config,
    })
}

fn servers(entry: &Entry<'_>) -> Result<MemcachedConfig, ConfigError> {
    let texts = entry.texts()?;
    MemcachedConfig::sharded(texts.iter().map(|&(text, _)| text)).map_err(|problem| {
        let error = entry.error(ConfigErrorKind::InvalidValue, problem.to_string());
        let line = match problem {
            MemcachedConfigError::Address { number } => texts.get(number - 1).map(|&(_, line)| line),
            _ => None,
        };
        line.into_iter().fold(error, ConfigError::on_line)
    })
}

/// Fails if the restart guard is requested but not available.
fn refuse_guard(table: &Table<'_>) -> Result<(), ConfigError> {
    match table.get("restartGuard") {
        Some(entry) if entry.boolean()? => Err(entry.error(
            ConfigErrorKind::InvalidValue,
            "locks are spread over several addrs, which cannot have a restart guard; expected false, one \
             address, or independent servers in [lock.redlock]: nodes = [\"memcached://...\", ...]",
        )),
        _ => Ok(()),
    }
}

/// The user and the password, which memcached requires together, with the entry of the password.
fn login<'t>(table: &'t Table<'_>, folder: &Path) -> Result<Option<(Entry<'t>, Login)>, ConfigError> {
    let lonely = |entry: &Entry<'_>, missing: &str| {
        let problem = format!("{} is set but {missing} is not; memcached needs both", entry.key);
        entry.error(ConfigErrorKind::Incomplete, problem)
    };
    let username = table.filled("username")?;
    let password = access::password(table, username.is_some(), folder)?;
    match (username, password) {
        (None, None | Some((None, _))) => Ok(None),
        (Some((entry, _)), None) => Err(lonely(&entry, "password")),
        (None, Some((Some(entry), _))) => Err(lonely(&entry, "username")),
        (Some((named, user)), Some((entry, password))) => Ok(Some((
            entry.unwrap_or(named),
            Login { username: Some(user.to_owned()), password: Some(password) },
        ))),
    }
}
