//! Errors for unknown keys and tables, with suggestions.

use super::document::{Entry, Table, is_same_name, normalized};
use super::store::Backend;
use super::timing;
use super::{ConfigError, ConfigErrorKind};

/// Fails if the table of `backend` has an unknown key.
pub(super) fn refuse_keys(table: &Table<'_>, backend: Backend) -> Result<(), ConfigError> {
    let known: Vec<_> = backend.own_keys().into_iter().chain(timing::KEYS).collect();
    for entry in table.entries() {
        if !known.iter().any(|name| is_same_name(entry.key, name)) {
            return Err(key(&entry, &known));
        }
    }

    Ok(())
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
