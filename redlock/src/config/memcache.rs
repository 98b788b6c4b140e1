//! Reads `[lock.memcache]`, with the keys of due.

use std::path::Path;

use super::document::Table;
use super::{ConfigError, ConfigErrorKind, due, servers, tls};
use crate::backend::memcached::MemcachedConfig;

/// Reads one server, or several among which the keys are distributed as in due. Relative paths
/// start in `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<MemcachedConfig, ConfigError> {
    let parse = |texts: Vec<&str>| MemcachedConfig::sharded(texts.into_iter().map(due::with_host));
    let mut config = servers::addresses(table, parse)?;
    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        config.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }

    config.server.access.login = servers::login(table, folder, |given, missing| {
        format!("{given} is set but {missing} is not; memcached needs both")
    })?;
    if let Some(entry) = servers::first_non_empty(table, &["password", "passwordFile", "username"]) {
        config.validate().map_err(|why| entry.error(ConfigErrorKind::InvalidValue, why.to_string()))?;
    }

    config.server.access.tls = tls::read(table, folder)?;
    Ok(config)
}
