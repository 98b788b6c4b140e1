//! The description that a holder stores beside its lock, and an id to compare owners.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, OnceLock};

use crate::id::{OwnerToken, Readable, shortened};

/// A text that a node stores beside a lock, to tell people who the owner is. Nodes never act on it.
///
/// It has up to [`Description::MAX_BYTES`] bytes. [`Holder`](crate::Holder) parses it. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Description(Arc<str>);

impl Description {
    /// The longest description, in bytes.
    pub const MAX_BYTES: usize = 1_024;

    /// Wraps a text. Cuts it to [`Description::MAX_BYTES`] at a character boundary.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(shortened(text.as_ref(), Self::MAX_BYTES).into())
    }

    /// Reads a stored description, which may contain any bytes. `None` if it is empty.
    pub fn from_stored(bytes: &[u8]) -> Option<Self> {
        // This many bytes are enough, because replacing invalid ones only makes the text longer.
        let bytes = bytes.get(..Self::MAX_BYTES).unwrap_or(bytes);
        (!bytes.is_empty()).then(|| Self::new(String::from_utf8_lossy(bytes)))
    }

    /// The text as it is stored. It may contain control characters.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bytes of the text.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Display for Description {
    /// Escapes control characters, so that any text is safe to print in a terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Readable(&self.0).fmt(f)
    }
}

impl fmt::Debug for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// Identifies the owner of a lock, only for comparison. The same owner has the same id on every kind of node.
/// It is never printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnerId(Id);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Id {
    Token(OwnerToken),
    /// Another client's, as a hash that differs between processes.
    Foreign(u64),
}

/// Stands for all readers of a name. No client draws this token.
pub(crate) const SHARED_OWNER: OwnerToken = OwnerToken::from_bytes(*b"#redlock:all-readers");

impl OwnerId {
    /// The owner of a name that readers share.
    pub const SHARED: Self = Self(Id::Token(SHARED_OWNER));

    /// The id of the owner that a node has stored. For clients of this library that is the text of
    /// [`OwnerToken::to_hex`]; other clients may store anything.
    pub fn of_stored(owner: &[u8]) -> Self {
        static KEYS: OnceLock<RandomState> = OnceLock::new();
        let foreign = || Id::Foreign(KEYS.get_or_init(RandomState::new).hash_one(owner));
        Self(OwnerToken::from_hex(owner).map_or_else(foreign, Id::Token))
    }

    /// Whether this is no owner, but the [tombstone](OwnerToken::tombstone) of one that was revoked.
    pub fn is_tombstone(&self) -> bool {
        self.token().is_some_and(|token| token.is_tombstone())
    }

    /// The owner's token; `None` for a client of another library, and for [`OwnerId::SHARED`].
    pub(crate) fn token(&self) -> Option<OwnerToken> {
        match self.0 {
            Id::Token(SHARED_OWNER) | Id::Foreign(_) => None,
            Id::Token(token) => Some(token),
        }
    }
}

impl From<&OwnerToken> for OwnerId {
    fn from(owner: &OwnerToken) -> Self {
        Self(Id::Token(*owner))
    }
}

impl fmt::Debug for OwnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnerId(_)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_two_characters() {
        let long = Description::new("é".repeat(600));
        assert_eq!(long.as_str(), "é".repeat(512));
        assert_eq!(Description::new(format!("x{}", "é".repeat(600))).as_bytes().len(), 1_023);
    }

    #[test]
    fn whatever_a_store_has_can_be_shown() {
        let stored = Description::from_stored(b"a\x1b[2J\n\xff\xe2\x80\xaeb").unwrap();
        assert_eq!(stored.to_string(), "a\\u{1b}[2J\\n\u{fffd}\\u{202e}b");
        assert!(Description::from_stored(b"").is_none());
        assert!(Description::from_stored(&[0xff; 5_000]).unwrap().as_bytes().len() <= Description::MAX_BYTES);
    }

    #[test]
    fn an_owner_is_known_by_its_token_in_any_form_and_is_not_shown() {
        let token = OwnerToken::from_bytes([7; OwnerToken::BYTES]);
        let id = OwnerId::from(&token);
        assert_eq!(id, OwnerId::of_stored(token.to_hex().as_bytes()));
        assert_ne!(id, OwnerId::of_stored(b"a foreign client's"));
        assert_eq!(format!("{id:?}"), "OwnerId(_)");
    }
}
