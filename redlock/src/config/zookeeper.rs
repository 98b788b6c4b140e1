//! Reads `[lock.zookeeper]`.

use std::path::Path;

use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind, servers, tls};
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::zookeeper::ZooKeeperConfig;

/// Relative paths start in `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<ZooKeeperConfig, ConfigError> {
    let mut config = servers::addresses(table, |texts| ZooKeeperConfig::new(texts))?;

    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        validate_after(&entry, &config)?;
    }
    if let Some(entry) = table.get("touchDelay") {
        config = config.touch_delay(entry.duration()?);
        validate_after(&entry, &config)?;
    }
    if let Some(entry) = table.get("sessionTimeout") {
        config = config.session_timeout(entry.duration()?);
        validate_after(&entry, &config)?;
    }

    config.server.access.login = servers::login(table, folder, |_, _| {
        "username and password are needed together (digest authentication)".to_owned()
    })?;
    if let Some(entry) = table.get("username") {
        validate_after(&entry, &config)?;
    }

    config.server.access.tls = tls::read(table, folder)?;
    if let Some(entry) = servers::first_non_empty(table, &["caFile", "certFile"]) {
        validate_after(&entry, &config)?;
    }

    Ok(config)
}

/// Validates the settings so far. An error points to the entry that was applied last.
fn validate_after(entry: &Entry<'_>, config: &ZooKeeperConfig) -> Result<(), ConfigError> {
    let Err(problem) = config.validate() else { return Ok(()) };

    let kind = match problem {
        StoreConfigError::Setting { key: "caFile", .. } => ConfigErrorKind::Incomplete,
        _ => ConfigErrorKind::InvalidValue,
    };
    Err(entry.error(kind, entry.with_unit_advice(problem)))
}
