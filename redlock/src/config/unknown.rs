//! Errors for unknown keys and tables, with suggestions.

use super::document::{Entry, Table, is_same_name, normalized};
use super::store::Backend;
use super::timing;
use super::{ConfigError, ConfigErrorKind};

/// The methods of `LocksBuilder` whose keys have other names, each with its key.
pub(super) const METHODS: [(&str, &str); 5] = [
    ("ttl", "expiration"),
    ("max_ttl", "maxExpiration"),
    ("wait_at_most", "acquireTimeout"),
    ("retries", "acquireMaxRetries"),
    ("renew_at_most", "renewLimit"),
];

/// Fails if the table of `backend` has an unknown key.
pub(super) fn refuse_keys(table: &Table<'_>, backend: Backend) -> Result<(), ConfigError> {
    let known: Vec<_> = backend.own_keys().into_iter().chain(timing::KEYS).collect();
    for entry in table.entries() {
        if key_of_method(entry.key).is_some() {
            return Err(methods(&entry, table));
        }
        if !known.iter().any(|name| is_same_name(entry.key, name)) {
            return Err(key(&entry, &known));
        }
    }

    Ok(())
}

fn key_of_method(name: &str) -> Option<&'static str> {
    METHODS.into_iter().find(|(method, _)| is_same_name(method, name)).map(|(_, key)| key)
}

/// The error for a method's name. It translates all such names in the table, so that one edit
/// corrects them.
fn methods(entry: &Entry<'_>, table: &Table<'_>) -> ConfigError {
    let mut corrections = Vec::new();
    for other in table.entries() {
        if let Some(key) = key_of_method(other.key) {
            corrections.push(format!("{key} for {}", other.key));
        }
    }

    let problem =
        format!("there is no such key, only a method of that name; write {}", corrections.join(", "));
    entry.error(ConfigErrorKind::UnknownKey, problem)
}

pub(super) fn key(entry: &Entry<'_>, known: &[&str]) -> ConfigError {
    let problem = match closest(entry.key, known) {
        Some(close) => format!("there is no such key; did you mean {close}?"),
        None => format!("there is no such key; expected one of {}", known.join(", ")),
    };
    entry.error(ConfigErrorKind::UnknownKey, problem)
}

pub(super) fn table(entry: &Entry<'_>) -> ConfigError {
    let problem = match closest(entry.key, &Backend::ALL.map(Backend::name)) {
        Some(close) => {
            format!("there is no such table; did you mean [lock.{close}]? Expected one of {}", tables())
        }
        None => format!("there is no such table; expected one of {}", tables()),
    };
    entry.error(ConfigErrorKind::UnknownBackend, problem)
}

/// A list of all tables, for error messages.
pub(super) fn tables() -> String {
    Backend::ALL.map(|backend| format!("[lock.{}]", backend.name())).join(", ")
}

/// The most similar known name, if the difference looks like a typing error of up to two letters.
fn closest<'k>(name: &str, known: &[&'k str]) -> Option<&'k str> {
    const MAX_EDIT_DISTANCE: usize = 2;

    let name = normalized(name);
    let (distance, closest) =
        known.iter().map(|&known| (strsim::damerau_levenshtein(&normalized(known), &name), known)).min()?;

    // Two edits would turn any short word into a name such as `db`.
    if distance > MAX_EDIT_DISTANCE.min(closest.len() / 2) {
        return None;
    }

    Some(closest)
}
