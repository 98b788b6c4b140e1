//! Reads the keys that memcached, etcd and ZooKeeper have in common: the addresses and the login.

use std::path::Path;

use super::document::Table;
use super::{ConfigError, ConfigErrorKind, access};
use crate::backend::access::login::Login;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::typos;

/// Passes `addrs` to `parse`; the default is this machine.
pub(super) fn addresses<T>(
    table: &Table<'_>,
    parse: impl FnOnce(Vec<&str>) -> Result<T, StoreConfigError>,
) -> Result<T, ConfigError> {
    let Some(entry) = table.get("addrs") else {
        return parse(vec!["127.0.0.1"])
            .map_err(|problem| table.error(ConfigErrorKind::InvalidValue, problem.to_string()));
    };

    let (texts, lines): (Vec<_>, Vec<_>) = entry.list()?.into_iter().unzip();
    parse(texts.iter().map(String::as_str).collect()).map_err(|problem| {
        let index = match problem {
            StoreConfigError::Address { number, .. } => Some(number - 1),
            _ => None,
        };
        let is_list = index.and_then(|index| texts.get(index)).is_some_and(|text| text.contains([',', ';']));
        let problem = if is_list { typos::SEVERAL.to_owned() } else { problem.to_string() };

        let error = entry.error(ConfigErrorKind::InvalidValue, problem);
        match index.and_then(|index| lines.get(index)) {
            Some(&line) => error.on_line(line),
            None => error,
        }
    })
}

/// Reads user and password. `incomplete` words the error from the key that is set and the one that
/// is missing.
pub(super) fn login(
    table: &Table<'_>,
    folder: &Path,
    incomplete: fn(&str, &str) -> String,
) -> Result<Login, ConfigError> {
    let username = table.non_empty("username")?;
    let password = access::password(table, username.is_some(), folder)?;

    let Some((user_entry, user)) = username else {
        if let Some((Some(entry), _)) = password {
            return Err(entry.error(ConfigErrorKind::Incomplete, incomplete(entry.key, "username")));
        }
        return Ok(Login::default());
    };
    let Some((_, password)) = password else {
        return Err(user_entry.error(ConfigErrorKind::Incomplete, incomplete(user_entry.key, "password")));
    };

    Ok(Login { username: Some(user.to_owned()), password: Some(password) })
}

/// The first of these keys that has a text. An error about several keys points there.
#[cfg(any(feature = "zookeeper", feature = "memcached"))]
pub(super) fn first_non_empty<'t>(table: &'t Table<'_>, keys: &[&str]) -> Option<super::document::Entry<'t>> {
    keys.iter().find_map(|key| Some(table.non_empty(key).ok()??.0))
}
