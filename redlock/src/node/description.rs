//! The description that a holder stores beside its lock.

use std::fmt;
use std::sync::Arc;

use crate::id::{Readable, shortened};

/// A human-readable description of a lock's owner, which a node stores alongside the lock. Nodes
/// never act on it.
///
/// It has up to [`Description::MAX_BYTES`] bytes. [`Holder`](crate::Holder) parses it. Cheap to
/// clone.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Description(Arc<str>);

impl Description {
    /// The longest description, in bytes.
    pub const MAX_BYTES: usize = 1_024;

    /// Wraps a text, truncating it to [`Description::MAX_BYTES`] at a character boundary.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(shortened(text.as_ref(), Self::MAX_BYTES).into())
    }

    /// Reads a stored description, which may contain any bytes. `None` if it is empty.
    pub fn from_stored(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return None;
        }

        // This many bytes are enough, because replacing invalid ones only makes the text longer.
        let bytes = bytes.get(..Self::MAX_BYTES).unwrap_or(bytes);
        Some(Self::new(String::from_utf8_lossy(bytes)))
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
    fn any_stored_description_can_be_shown() {
        let stored = Description::from_stored(b"a\x1b[2J\n\xff\xe2\x80\xaeb").unwrap();
        assert_eq!(stored.to_string(), "a\\u{1b}[2J\\n\u{fffd}\\u{202e}b");
        assert!(Description::from_stored(b"").is_none());
        assert!(Description::from_stored(&[0xff; 5_000]).unwrap().as_bytes().len() <= Description::MAX_BYTES);
    }
}
