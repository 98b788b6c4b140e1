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
    if ['"', '\''].into_iter().any(|quote| name.starts_with(quote) && name.ends_with(quote)) {
        return Some("includes its quotation marks");
    }
    if name.split('$').skip(1).any(begins_with_variable) {
        return Some("contains a variable that was not expanded");
    }

    None
}

/// Whether the text after a dollar sign begins with `{`, `(`, or a name in capitals.
fn begins_with_variable(text: &str) -> bool {
    text.starts_with(['{', '(']) || matches!(text.as_bytes(), [b'A'..=b'Z', b'A'..=b'Z' | b'_', ..])
}
