//! Reads `[lock.file]`.

use std::path::Path;

use super::document::Table;
use super::{ConfigError, ConfigErrorKind};
use crate::backend::file::FileConfig;

/// A relative directory starts in `folder`.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<FileConfig, ConfigError> {
    let Some((_, directory)) = table.non_empty("directory")? else {
        let problem = "there is no directory; expected directory = \"/run/lock/NAME\" on a local disk";
        return Err(match table.get("directory") {
            Some(entry) => entry.error(ConfigErrorKind::Incomplete, problem),
            None => table.error(ConfigErrorKind::Incomplete, problem),
        });
    };
    let mut config = FileConfig::new(directory).in_folder(folder);
    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        config.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }
    Ok(config)
}
