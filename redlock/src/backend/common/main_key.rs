//! The main key of a lock, which is `prefix:name` on every store, and the way back to the name.

use crate::id::LockName;

/// All keys of ours begin like this, except main keys.
pub(crate) const LEAD: &[u8] = b"#redlock:";
/// The prefix of a main key that would begin with [`LEAD`].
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

/// The name in `prefix:name`. `None`: it has another prefix.
pub(crate) fn name_in_plain(prefix: &str, plain: &[u8]) -> Option<LockName> {
    let name = match prefix {
        "" => plain,
        prefix => plain.strip_prefix(prefix.as_bytes())?.strip_prefix(b":")?,
    };
    LockName::new(name).ok()
}

/// The key of this name on a store that takes any bytes.
pub(crate) fn main(prefix: &str, name: &LockName) -> Vec<u8> {
    escaped(plain(prefix, name.as_bytes()))
}

/// Replaces the content of `key` by the [`main`] key.
#[cfg(feature = "redis")]
pub(crate) fn write_main(prefix: &str, name: &LockName, key: &mut Vec<u8>) {
    key.clear();
    write_plain(prefix, name.as_bytes(), key);
    *key = escaped(std::mem::take(key));
}

/// The name that has this key there. `None`: it has another prefix.
pub(crate) fn name_of(prefix: &str, main: &[u8]) -> Option<LockName> {
    name_in_plain(prefix, unescaped(main))
}

/// The `prefix:name` of a main key.
pub(crate) fn unescaped(main: &[u8]) -> &[u8] {
    main.strip_prefix(ESCAPED).unwrap_or(main)
}

/// Escapes a main key, or the beginning of one, if it begins like our other keys.
pub(crate) fn escaped(plain: Vec<u8>) -> Vec<u8> {
    if plain.starts_with(LEAD) { [ESCAPED, &plain].concat() } else { plain }
}
