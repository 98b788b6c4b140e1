//! Warns of lock names that were probably damaged by a template or an environment file.
//!
//! They are neither rejected nor corrected, because running clients may hold locks with them.

use redlock::LockName;

use crate::log;

pub(crate) fn warn_if_damaged(name: &LockName) {
    let name = String::from_utf8_lossy(name.as_bytes());
    let Some(damage) = damage(&name) else { return };

    log::warn(format_args!(
        "warning: the name {name:?} {damage}; it is used as it is, so clients with the intended name use \
         another lock"
    ));
}

/// Describes what is probably wrong with a name. The library has the same rules for prefixes, in
/// its `config/suspicious.rs`.
fn damage(name: &str) -> Option<&'static str> {
    if name.contains(['\r', '\n']) {
        return Some("contains a carriage return or a line break");
    }
    if name != name.trim() {
        return Some("begins or ends with white space");
    }
    if is_quoted(name, '"') || is_quoted(name, '\'') {
        return Some("includes its quotation marks");
    }
    // A dollar sign alone is common in real names, such as `V$SESSION`.
    if name.contains("${") || name.contains("$(") {
        return Some("contains a variable that was not expanded");
    }

    None
}

/// Whether one pair of quotes encloses the whole text.
fn is_quoted(text: &str, quote: char) -> bool {
    let inner = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    inner.is_some_and(|inner| !inner.contains(quote))
}
