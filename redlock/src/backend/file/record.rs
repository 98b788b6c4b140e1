//! The text format of a lock's record. All records for one name have the same length, so a write
//! always replaces the whole previous record.

use std::str::{FromStr, Lines};

use super::name::{Key, hash};
use crate::backend::record::rules::Record;
use crate::id::{Instant, OwnerToken};
use crate::node::Description;

/// The first line of a record, with the version of its format.
const TITLE: &str = "redlock lock 2";
/// The title of stored records that have no line for a description. It is only read.
const TITLE_WITHOUT_DESCRIPTION: &str = "redlock lock 1";
/// The placeholder for a missing owner.
const NOBODY: &str = "----------------------------------------";

impl Record {
    pub(super) fn encode(&self, key: &Key) -> Vec<u8> {
        let description = self.description.as_ref().map(Description::as_str).unwrap_or_default();
        let padding = Description::MAX_BYTES - description.len();
        let text = format!("said {:04}\n{description}{:padding$}\n", description.len(), "");
        with_checksum(self.body(TITLE, key) + &text)
    }

    fn body(&self, title: &str, key: &Key) -> String {
        let owner = self.owner.map_or_else(|| NOBODY.to_owned(), |owner| owner.to_hex());
        let ends = self.ends.as_nanos();
        let written = self.written.as_nanos();
        let kept = self.kept.as_nanos();

        format!(
            "{title}\nname {}\nowner {owner}\nends {ends:020}\nwritten {written:020}\ncounter {:020}\nkept {kept:020}\n",
            key.text, self.counter
        )
    }

    /// Extracts the text of the key from an encoded record.
    pub(super) fn key_text(bytes: &[u8]) -> Option<String> {
        Some(body(bytes)?.lines().nth(1)?.strip_prefix("name ")?.to_owned())
    }

    /// Decodes a record whose key is not known in advance. Returns `None` unless the key belongs in
    /// the file named `file`.
    pub(super) fn decode_any(bytes: &[u8], file: &str) -> Option<Self> {
        let key = Key::from_text(&Self::key_text(bytes)?);
        if key.file != file {
            return None;
        }

        Self::decode(bytes, &key)
    }

    /// Decodes the record for `key`. Returns `None` if the text is torn, damaged, for another lock,
    /// or not a record at all.
    pub(super) fn decode(bytes: &[u8], key: &Key) -> Option<Self> {
        let body = body(bytes)?;
        let mut lines = body.lines();
        let has_description = match lines.next()? {
            TITLE => true,
            TITLE_WITHOUT_DESCRIPTION => false,
            _ => return None,
        };

        let name = next_value(&mut lines, "name ")?;
        if name != key.text {
            return None;
        }

        let owner = match next_value(&mut lines, "owner ")? {
            NOBODY => None,
            hex => Some(OwnerToken::from_hex(hex.as_bytes())?),
        };
        let ends = Instant::from_nanos(next_number(&mut lines, "ends ")?);
        let written = Instant::from_nanos(next_number(&mut lines, "written ")?);
        let counter = next_number(&mut lines, "counter ")?;
        let kept = Instant::from_nanos(next_number(&mut lines, "kept ")?);
        let mut record = Self { owner, ends, written, counter, kept, description: None };

        if has_description {
            // The description may span several lines, so locate it by its fixed distance from the
            // end.
            let length = next_number(&mut lines, "said ")?;
            let start = body.len().checked_sub(Description::MAX_BYTES + 1)?;
            let end = start.checked_add(length)?;
            record.description = Description::from_stored(body.get(start..end)?.as_bytes());
        }

        // Accept the text only if encoding the record reproduces it exactly. This also validates
        // the checksum.
        let expected = if has_description {
            record.encode(key)
        } else {
            with_checksum(record.body(TITLE_WITHOUT_DESCRIPTION, key))
        };
        if expected != bytes {
            return None;
        }

        Some(record)
    }
}

/// The rest of the next line, which must begin with `label`.
fn next_value<'a>(lines: &mut Lines<'a>, label: &str) -> Option<&'a str> {
    lines.next()?.strip_prefix(label)
}

fn next_number<T: FromStr>(lines: &mut Lines<'_>, label: &str) -> Option<T> {
    next_value(lines, label)?.parse().ok()
}

/// Encodes the content of a file that holds one number, such as the mark or the floor.
pub(super) fn encode_number(number: u64) -> Vec<u8> {
    with_checksum(format!("redlock number 1\n{number:020}\n"))
}

/// Parses a stored number. Returns `None` for any other content.
pub(super) fn decode_number(bytes: &[u8]) -> Option<u64> {
    let number = body(bytes)?.lines().nth(1)?.parse().ok()?;
    if encode_number(number) != bytes {
        return None;
    }

    Some(number)
}

fn with_checksum(mut body: String) -> Vec<u8> {
    let check = format!("check {:032x}\n", hash(body.as_bytes()));
    body.push_str(&check);
    body.into_bytes()
}

/// Returns the text before the checksum line, without verifying the checksum. The decoders do that
/// by encoding the result again.
fn body(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    text.rsplit_once("check ").map(|(body, _)| body)
}

#[cfg(test)]
mod tests {
    use super::super::FileConfig;
    use super::*;
    use crate::id::LockName;

    fn records() -> [Record; 3] {
        let at = Instant::from_nanos;
        let full = Record {
            owner: Some(OwnerToken::from_bytes([0xa7; 20])),
            ends: at(u64::MAX),
            written: at(5),
            counter: (1 << 53) - 1,
            kept: at(7),
            description: Some(Description::new("web-3 1 2 a\nsaid 7\ncheck b ")),
        };
        [Record::default(), full.clone(), Record { owner: None, description: None, ..full }]
    }

    #[test]
    fn record_round_trips_at_a_fixed_length() {
        let key = Key::new("p", b"a\nb");
        for record in records() {
            let bytes = record.encode(&key);
            assert_eq!(Record::decode(&bytes, &key), Some(record.clone()));
            let silent = Record { description: None, ..record };
            let earlier = with_checksum(silent.body(TITLE_WITHOUT_DESCRIPTION, &key));
            assert_eq!(Record::decode(&earlier, &key), Some(silent));
            assert_eq!(bytes.len(), Record::default().encode(&key).len());
        }
    }

    #[test]
    fn the_longest_record_fits_into_a_page() {
        let prefix = "/".repeat(FileConfig::MAX_PREFIX);
        let key = Key::new(&prefix, &[0xff; LockName::MAX_BYTES]);
        assert!(records().iter().all(|record| record.encode(&key).len() <= 4_096));
    }

    #[test]
    fn damaged_record_is_rejected() {
        let key = Key::new("p", b"a");
        for record in records() {
            let good = record.encode(&key);
            for at in 0..good.len() {
                for other in [0, b'0', b'9', b'\n', b'-', 0xff, good[at] ^ 1, good[at] ^ 0x20] {
                    let mut bad = good.clone();
                    bad[at] = other;
                    assert_eq!(Record::decode(&bad, &key).is_some(), bad == good, "byte {at} as {other}");
                }
                assert_eq!(Record::decode(&good[..at], &key), None);
                assert_eq!(Record::decode(&good[at + 1..], &key), None);
            }
            assert_eq!(Record::decode(&[&good[..], b"\n"].concat(), &key), None);
            assert_eq!(Record::decode(&good, &Key::new("p", b"b")), None);
        }
    }

    #[test]
    fn torn_record_is_rejected() {
        let key = Key::new("p", b"a");
        let [_, old, new] = records().map(|record| record.encode(&key));
        let differ = |at: usize| old[..at] != new[..at] && old[at..] != new[at..];
        for at in (0..old.len()).filter(|at| differ(*at)) {
            assert_eq!(Record::decode(&[&new[..at], &old[at..]].concat(), &key), None, "torn at {at}");
        }
    }

    #[test]
    fn number_round_trips_or_is_rejected() {
        for number in [0, 1, u64::MAX] {
            let bytes = encode_number(number);
            assert_eq!(decode_number(&bytes), Some(number));
            for at in 0..bytes.len() {
                let mut bad = bytes.clone();
                bad[at] ^= 1;
                assert_eq!(decode_number(&bad), None);
            }
        }
        assert_eq!(decode_number(b""), None);
    }
}
