//! Reads the keys that memcached, etcd and ZooKeeper have in common: the addresses and the login.

use std::fmt::Display;
use std::path::Path;

use super::document::Table;
use super::{ConfigError, ConfigErrorKind, access};
use crate::backend::common::login::Login;

/// Passes `addrs` to `parse`; the default is this machine. `position` says which address an error is about,
/// counted from 1.
pub(super) fn addresses<T, E: Display>(
    table: &Table<'_>,
    parse: impl FnOnce(Vec<&str>) -> Result<T, E>,
    position: impl FnOnce(&E) -> Option<usize>,
) -> Result<T, ConfigError> {
    let Some(entry) = table.get("addrs") else {
        let refused = |problem: E| table.error(ConfigErrorKind::InvalidValue, problem.to_string());
        return parse(vec!["127.0.0.1"]).map_err(refused);
    };
    let (texts, lines): (Vec<_>, Vec<_>) = entry.texts()?.into_iter().unzip();
    parse(texts).map_err(|problem| {
        let error = entry.error(ConfigErrorKind::InvalidValue, problem.to_string());
        match position(&problem).and_then(|position| lines.get(position.saturating_sub(1))) {
            Some(&line) => error.on_line(line),
            None => error,
        }
    })
}

/// Reads user and password. `incomplete` words the error from the key that is set and the one that is missing.
pub(super) fn login(
    table: &Table<'_>,
    folder: &Path,
    incomplete: fn(&str, &str) -> String,
) -> Result<Login, ConfigError> {
    let username = table.filled("username")?;
    let password = access::password(table, username.is_some(), folder)?;
    let (given, missing) = match (username, password) {
        (None, None | Some((None, _))) => return Ok(Login::default()),
        (Some((_, user)), Some((_, password))) => {
            return Ok(Login { username: Some(user.to_owned()), password: Some(password) });
        }
        (Some((entry, _)), None) => (entry, "password"),
        (None, Some((Some(entry), _))) => (entry, "username"),
    };
    Err(given.error(ConfigErrorKind::Incomplete, incomplete(given.key, missing)))
}

/// The first of these keys that has a text. An error about several keys points there.
#[cfg(any(feature = "zookeeper", feature = "memcached"))]
pub(super) fn first_filled<'t>(table: &'t Table<'_>, keys: &[&str]) -> Option<super::document::Entry<'t>> {
    keys.iter().find_map(|key| Some(table.filled(key).ok()??.0))
}
