//! Reads `[lock.zookeeper]`.

use std::path::Path;

use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind, DUE_PREFIX, servers, tls};
use crate::backend::zookeeper::{ZooKeeperConfig, ZooKeeperConfigError};

/// Relative paths start in `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<ZooKeeperConfig, ConfigError> {
    let position = |problem: &ZooKeeperConfigError| match *problem {
        ZooKeeperConfigError::Member { position, .. } => Some(position),
        _ => None,
    };
    let mut config =
        servers::addresses(table, |texts| ZooKeeperConfig::new(texts), position)?.prefix(DUE_PREFIX);
    let at = |entry: &Entry<'_>, config: ZooKeeperConfig| match config.validate() {
        Ok(()) => Ok(config),
        Err(problem @ ZooKeeperConfigError::TlsWithoutCa) => {
            Err(entry.error(ConfigErrorKind::Incomplete, problem.to_string()))
        }
        Err(problem) => Err(entry.error(ConfigErrorKind::InvalidValue, problem.to_string())),
    };
    if let Some(entry) = table.get("prefix") {
        config = at(&entry, config.prefix(entry.text()?))?;
    }
    for (key, set) in [
        ("touchDelay", ZooKeeperConfig::touch_delay as fn(_, _) -> _),
        ("sessionTimeout", ZooKeeperConfig::session_timeout),
    ] {
        if let Some(entry) = table.get(key) {
            config = at(&entry, set(config, entry.duration()?))?;
        }
    }
    config.access.login = servers::login(table, folder, |_, _| {
        "username and password are needed together (digest authentication)".to_owned()
    })?;
    if let Some(entry) = table.get("username") {
        config = at(&entry, config)?;
    }
    config.access.tls = tls::read(table, folder)?;
    match servers::first_filled(table, &["caFile", "certFile"]) {
        Some(entry) => at(&entry, config),
        None => Ok(config),
    }
}
