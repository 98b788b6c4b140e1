//! Reads the keys that all kinds of servers have: passwords and the connect timeout.

use std::path::Path;
use std::time::Duration;

use super::document::{Entry, Table};
use super::{ConfigError, ConfigErrorKind};
use crate::api::builder::NodeConfig;
use crate::backend::access::login::{Password, PasswordFile};

/// The table's password with its entry. If it has none and `is_wanted`, that of the
/// [`Reader`](super::Reader).
pub(super) fn password<'t>(
    table: &'t Table<'_>,
    is_wanted: bool,
    folder: &Path,
) -> Result<Option<(Option<Entry<'t>>, Password)>, ConfigError> {
    if let Some((entry, password)) = text_or_file(table, "password", folder)? {
        return Ok(Some((Some(entry), password)));
    }
    if !is_wanted {
        return Ok(None);
    }

    Ok(table.reader_password().map(|password| (None, password.clone())))
}

/// Reads the password under `key`, or the file under `keyFile`. Relative paths start in `folder`.
pub(super) fn text_or_file<'t>(
    table: &'t Table<'_>,
    key: &str,
    folder: &Path,
) -> Result<Option<(Entry<'t>, Password)>, ConfigError> {
    let text = table.non_empty(key)?;
    let Some((entry, name)) = table.non_empty(&format!("{key}File"))? else {
        return Ok(text.map(|(entry, text)| (entry, Password::Text(text.to_owned()))));
    };
    if text.is_some() {
        let problem = format!("{key} is set too; expected only one of them");
        return Err(entry.error(ConfigErrorKind::InvalidValue, problem));
    }

    let file = PasswordFile::new(folder.join(name));
    if let Err(unusable) = file.read() {
        // The error omits the path, which may be a password under the wrong key.
        let problem = format!("cannot use the file: {}{}", unusable.reason, rule_for_path(name, folder));
        return Err(entry.error(ConfigErrorKind::File, problem));
    }

    Ok(Some((entry, Password::File(file))))
}

/// The end of an error about the file `name`. It states the rule for relative paths if that may be
/// the cause, because due starts them in the working directory.
pub(super) fn rule_for_path(name: &str, folder: &Path) -> &'static str {
    let is_in_working_directory = folder.as_os_str().is_empty();
    if is_in_working_directory || Path::new(name).is_absolute() || folder.join(name).exists() {
        return "";
    }

    "; a relative path starts in the folder of the configuration file, not in the working directory, so \
     write an absolute path"
}

/// Applies `connectTimeout` to all servers.
pub(super) fn apply_connect_timeout(table: &Table<'_>, nodes: &mut [NodeConfig]) -> Result<(), ConfigError> {
    let Some(entry) = table.get("connectTimeout") else { return Ok(()) };
    let timeout = entry.duration()?;
    if !(Duration::from_millis(10)..=Duration::from_secs(3_600)).contains(&timeout) {
        return Err(entry.invalid_duration("expected 10 ms to 1 h, such as \"5s\""));
    }

    for access in nodes.iter_mut().filter_map(NodeConfig::access_mut) {
        access.connect_timeout = timeout;
    }

    Ok(())
}
