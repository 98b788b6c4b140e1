//! The value of a lock's counter key: a string of the form `counter` or `counter mark description`.
//!
//! The description stays in the key until the next grant, so it may belong to an earlier owner. The
//! *mark*, which is the start of that owner's token, shows whose description it is. This stops it
//! from being attributed to a later holder that only writes the main key, such as another Redlock
//! client or one without fencing tokens. The mark reveals 32 of the token's 160 random bits, but
//! only to users who can read the whole token from the main key anyway.

use super::readers;
use crate::id::OwnerToken;
use crate::node::{Description, OwnerId};

/// The length of the mark.
const MARK_BYTES: usize = 8;

/// Formats the counter key's value, and passes it to `read` as slices to be concatenated.
pub(crate) fn with_counter_text<T>(
    counter: u64,
    owner: &OwnerToken,
    description: Option<&Description>,
    read: impl FnOnce(&[&[u8]]) -> T,
) -> T {
    let mut digits = itoa::Buffer::new();
    let counter = digits.format(counter).as_bytes();
    let Some(description) = description else { return read(&[counter]) };
    let mut mark = [b' '; MARK_BYTES + 2];
    mark[1..=MARK_BYTES].copy_from_slice(&owner.hex()[..MARK_BYTES]);
    read(&[counter, &mark, description.as_bytes()])
}

/// A lock's holder, as stored in its main key and its counter key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredHolder {
    pub(crate) owner: OwnerId,
    pub(crate) description: Option<Description>,
}

impl StoredHolder {
    pub(crate) fn of(main: &[u8], behind_counter: &[u8]) -> Self {
        if main.starts_with(readers::HEADER) {
            return Self { owner: OwnerId::SHARED, description: None };
        }

        Self { owner: OwnerId::of_stored(main), description: description_of(main, behind_counter) }
    }
}

/// Returns the stored description, unless its mark shows that it belongs to an earlier owner.
fn description_of(owner: &[u8], behind_counter: &[u8]) -> Option<Description> {
    let (mark, rest) = behind_counter.split_at_checked(MARK_BYTES)?;
    if !owner.starts_with(mark) {
        return None;
    }

    Description::from_stored(rest.strip_prefix(b" ")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_belongs_to_one_owner() {
        let owner = |byte| OwnerToken::from_bytes([byte; OwnerToken::BYTES]);
        let description = Description::new("web-3 1 2");
        let stored = with_counter_text(7, &owner(1), Some(&description), |parts| parts.concat());
        let stored = String::from_utf8(stored).unwrap();
        let (counter, rest) = stored.split_once(' ').unwrap();
        assert_eq!(counter, "7");
        let seen = |by: &[u8]| StoredHolder::of(by, rest.as_bytes()).description;
        assert_eq!(seen(owner(1).to_hex().as_bytes()).unwrap().as_str(), "web-3 1 2");
        assert_eq!(seen(owner(2).to_hex().as_bytes()), None);
        assert_eq!(seen(b"foreign"), None);
        for odd in [&b""[..], b"0101", b"01010101", b"01010101x", b"01010101 "] {
            assert_eq!(StoredHolder::of(owner(1).to_hex().as_bytes(), odd).description, None);
        }
    }
}
