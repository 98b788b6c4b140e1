//! Reads `[lock.file]`.

use std::path::{Path, PathBuf};

use super::document::Table;
use super::{ConfigError, ConfigErrorKind};
use crate::api::builder::NodeConfig;
use crate::backend::file::FileConfig;

/// `folder` is that of the configuration file.
pub(super) fn read(table: &Table<'_>, folder: &Path) -> Result<FileConfig, ConfigError> {
    let Some((directory_entry, directory)) = table.non_empty("directory")? else {
        let problem = "there is no directory; expected directory = \"/run/lock/NAME\" on a local disk";
        return Err(match table.get("directory") {
            Some(entry) => entry.error(ConfigErrorKind::Incomplete, problem),
            None => table.error(ConfigErrorKind::Incomplete, problem),
        });
    };

    // The builder refuses a path such as `~/locks`, and names the real mistake.
    let mut config = FileConfig::new(directory);
    if !Path::new(directory).has_root() && !is_damaged(&config) {
        return Err(directory_entry.invalid(explain_relative(&folder.join(directory))));
    }

    if let Some(entry) = table.get("prefix") {
        config = config.prefix(entry.text()?);
        config.validate().map_err(|problem| entry.invalid(problem.to_string()))?;
    }
    Ok(config)
}

fn is_damaged(config: &FileConfig) -> bool {
    NodeConfig::File(Box::new(config.clone())).refuse_damaged_location().is_err()
}

/// `path` is the directory, as seen from the working directory.
fn explain_relative(path: &Path) -> String {
    // `Debug` would write a combining accent with an escape that TOML lacks.
    let absolute = without_links(path).display().to_string().replace('\\', "\\\\").replace('"', "\\\"");

    format!(
        "the path is relative, so a copy of these settings in another folder, as after a deploy, would have \
         other locks. Write directory = \"{absolute}\" to keep the present locks. If a deploy removes that folder, \
         choose one below /var/lib instead. That moves the locks, so stop every client that has this setting first"
    )
}

/// The absolute path, without a link such as `current` that the next deploy would point elsewhere.
fn without_links(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());

    // The directory need not exist yet.
    for ancestor in path.ancestors() {
        if let (Ok(existing), Ok(rest)) = (ancestor.canonicalize(), path.strip_prefix(ancestor)) {
            return existing.components().chain(rest.components()).collect();
        }
    }
    path
}
