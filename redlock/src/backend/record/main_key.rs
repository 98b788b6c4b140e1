//! Converts between a lock's name and its main key, which is `prefix:name` on every store.

use crate::id::LockName;

/// All of this library's keys begin with these bytes, except main keys.
pub(crate) const LEAD: &[u8] = b"#redlock:";
/// Prepended to a main key that would otherwise begin with [`LEAD`].
pub(crate) const ESCAPED: &[u8] = b"#redlock:esc:";

/// `prefix:name`, or the name alone without a prefix.
pub(crate) fn plain(prefix: &str, name: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(prefix.len() + 1 + name.len());
    write_plain(prefix, name, &mut key);
    key
}

fn write_plain(prefix: &str, name: &[u8], key: &mut Vec<u8>) {
    if !prefix.is_empty() {
        key.extend_from_slice(prefix.as_bytes());
        key.push(b':');
    }
    key.extend_from_slice(name);
}

/// Extracts the name from `prefix:name`. Returns `None` if the key has a different prefix.
pub(crate) fn name_in_plain(prefix: &str, plain: &[u8]) -> Option<LockName> {
    let name = match prefix {
        "" => plain,
        prefix => plain.strip_prefix(prefix.as_bytes())?.strip_prefix(b":")?,
    };
    LockName::new(name).ok()
}

/// The main key for `name` on a store whose keys may contain any bytes.
pub(crate) fn main(prefix: &str, name: &LockName) -> Vec<u8> {
    escaped(plain(prefix, name.as_bytes()))
}

/// Writes the [`main`] key into `key`, replacing its content.
#[cfg(feature = "redis")]
pub(crate) fn write_main(prefix: &str, name: &LockName, key: &mut Vec<u8>) {
    key.clear();
    write_plain(prefix, name.as_bytes(), key);
    *key = escaped(std::mem::take(key));
}

/// Extracts the name from a main key. Returns `None` if the key has a different prefix.
pub(crate) fn name_of(prefix: &str, main: &[u8]) -> Option<LockName> {
    name_in_plain(prefix, unescaped(main))
}

/// Undoes the escaping of a main key, leaving `prefix:name`.
pub(crate) fn unescaped(main: &[u8]) -> &[u8] {
    main.strip_prefix(ESCAPED).unwrap_or(main)
}

/// Escapes a main key, or the start of one, if it begins with [`LEAD`] and so could collide with
/// our other keys.
pub(crate) fn escaped(plain: Vec<u8>) -> Vec<u8> {
    if plain.starts_with(LEAD) { [ESCAPED, &plain].concat() } else { plain }
}
