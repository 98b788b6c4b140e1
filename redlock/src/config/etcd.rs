//! Reads `[lock.etcd]`.

use std::path::Path;

use super::document::Table;
use super::{ConfigError, servers, tls};
use crate::backend::etcd::EtcdConfig;

/// Relative paths start in `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<EtcdConfig, ConfigError> {
    let mut config = servers::addresses(table, |texts| EtcdConfig::new(texts))?;
    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        config.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }

    config.server.access.login = servers::login(table, folder, |given, missing| {
        format!("{given} is set but {missing} is not; a log-in needs both")
    })?;
    config.server.access.tls = tls::read(table, folder)?;
    Ok(config)
}
