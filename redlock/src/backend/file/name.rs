//! Maps lock names to file names.

use percent_encoding::{percent_decode_str, percent_encode_byte};

use crate::backend::record::main_key;
use crate::id::LockName;

/// The longest file name. File systems allow 255 bytes.
const MAX_FILE_NAME_BYTES: usize = 200;
/// The number of bytes of an overlong name that are kept in its file name, before the hash.
const READABLE_BYTES: usize = 150;

/// The key of a lock in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    /// `prefix:name` on one line, with `%XX` escapes for bytes that some file systems do not allow
    /// in names. Different names have different texts.
    pub(super) text: String,
    /// The file name. This is `text`, or if that is too long, the start of `text` followed by its
    /// hash.
    pub(super) file: String,
}

impl Key {
    pub(super) fn new(prefix: &str, name: &[u8]) -> Self {
        let bytes = main_key::plain(prefix, name);
        let mut text = String::with_capacity(bytes.len());
        for (at, &byte) in bytes.iter().enumerate() {
            let is_plain = byte.is_ascii_alphanumeric() || b"-_=@+,:".contains(&byte);
            // Escape a leading dot, which would hide the file or refer to a directory (`.` and
            // `..`).
            if is_plain || (byte == b'.' && at > 0) {
                text.push(char::from(byte));
            } else {
                text.push_str(percent_encode_byte(byte));
            }
        }
        Self::from_text(&text)
    }

    /// The key that has this text.
    pub(super) fn from_text(text: &str) -> Self {
        let file = if text.len() <= MAX_FILE_NAME_BYTES {
            text.to_owned()
        } else {
            // The result cannot collide with a short name, because escaping never produces "%-".
            let readable = text.get(..READABLE_BYTES).unwrap_or_default();
            format!("{readable}%-{:032x}", hash(text.as_bytes()))
        };
        Self { text: text.to_owned(), file }
    }

    /// A hash that spreads keys evenly over the node's mutexes.
    pub(super) fn number(&self) -> usize {
        #[allow(clippy::cast_possible_truncation, reason = "any part of it will do")]
        let number = hash(self.text.as_bytes()) as usize;
        number
    }
}

/// Recovers the lock name from a key's text. Returns `None` if the key has a different prefix.
pub(super) fn name_of(prefix: &str, text: &str) -> Option<LockName> {
    main_key::name_in_plain(prefix, &Vec::from_iter(percent_decode_str(text)))
}

/// The 128-bit FNV-1a hash. A deliberate collision of two names causes an error instead of a shared
/// lock, because each record contains its full name.
pub(super) fn hash(bytes: &[u8]) -> u128 {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    bytes.iter().fold(OFFSET, |hash, &byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn file(name: impl AsRef<[u8]>) -> String {
        Key::new("", name.as_ref()).file
    }

    #[test]
    fn only_special_names_are_escaped() {
        assert_eq!(Key::new("redlock", b"invoice:42").file, "redlock:invoice:42");
        assert_eq!(file("a/b %\n"), "a%2Fb%20%25%0A");
        assert_eq!(file("."), "%2E");
        assert_eq!(file(".."), "%2E.");
        assert_eq!(file(b"\xff\0"), "%FF%00");
    }

    #[test]
    fn a_name_is_read_back_from_the_text_of_its_key() {
        for prefix in ["", "p", ".:%"] {
            for name in [&b"a/b %\n"[..], b".", b"p:x", &[0xff; 512]] {
                let text = Key::new(prefix, name).text;
                assert_eq!(name_of(prefix, &text).unwrap().as_bytes(), name);
            }
        }
        assert_eq!(name_of("p", "q:a"), None);
        assert_eq!(name_of("p", "pa"), None);
    }

    #[test]
    fn file_names_are_unique_short_and_safe() {
        let long = "x".repeat(512);
        let names: Vec<Vec<u8>> = (0..=255u8)
            .map(|byte| vec![byte])
            .chain(["a%2Fb", "a/b", "A", "a"].map(|name| name.as_bytes().to_vec()))
            .chain((140..=512).map(|length| long.as_bytes()[..length].to_vec()))
            .chain((0..=255u8).map(|byte| [&[b'x'; 300][..], &[byte]].concat()))
            .collect();
        let distinct: BTreeSet<&Vec<u8>> = names.iter().collect();
        let files: BTreeSet<String> = distinct.iter().map(file).collect();
        assert_eq!(files.len(), distinct.len());
        assert!(
            files.iter().all(|file| file.len() <= MAX_FILE_NAME_BYTES
                && !file.contains('/')
                && !file.starts_with('.'))
        );
    }
}
