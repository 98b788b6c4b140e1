//! The name of a lock.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::{Readable, damage, debug_as_message, slot};

/// The name of a lock: 1 to [`LockName::MAX_BYTES`] arbitrary bytes.
///
/// Names are compared byte by byte, without Unicode normalisation. Backends escape bytes that their
/// keys cannot contain. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LockName(Arc<[u8]>);

impl LockName {
    /// The longest name, in bytes.
    pub const MAX_BYTES: usize = 512;

    /// Checks and wraps a name.
    ///
    /// # Errors
    /// [`InvalidName`] if it is empty or longer than [`LockName::MAX_BYTES`].
    pub fn new(name: impl AsRef<[u8]>) -> Result<Self, InvalidName> {
        let bytes = name.as_ref();
        match bytes.len() {
            0 => Err(InvalidName::Empty),
            len if len > Self::MAX_BYTES => Err(InvalidName::TooLong { len }),
            _ => Ok(Self(bytes.into())),
        }
    }

    /// Wraps `prefix:name`, which may exceed the limit of a name by `max_prefix` bytes and the
    /// colon.
    #[cfg(feature = "redis")]
    pub(crate) fn with_prefix(key: &[u8], max_prefix: usize) -> Option<Self> {
        let max_bytes = max_prefix + 1 + Self::MAX_BYTES;
        if key.is_empty() || key.len() > max_bytes {
            return None;
        }

        Some(Self(key.into()))
    }

    /// The name's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Describes how a template or an environment file has probably damaged this name, in words
    /// that can follow it in a warning. Such a name is valid, but is another lock than the intended
    /// one. The rules and the wording may change.
    ///
    /// ```
    /// # use redlock::LockName;
    /// assert!(LockName::new("report-${TENANT}")?.likely_mistake().is_some());
    /// assert!(LockName::new("report-acme")?.likely_mistake().is_none());
    /// # Ok::<(), redlock::InvalidName>(())
    /// ```
    pub fn likely_mistake(&self) -> Option<&'static str> {
        damage::describe(&String::from_utf8_lossy(&self.0))
    }

    /// The name of a semaphore's permit with this slot, for [`Locks::look`](crate::Locks::look) and
    /// [`Locks::revoke`](crate::Locks::revoke).
    ///
    /// # Errors
    /// [`InvalidName::LongSemaphore`] if this name is too long for a semaphore.
    pub fn with_slot(&self, slot: u32) -> Result<Self, InvalidName> {
        slot::name(self, slot)
    }

    /// The semaphore and the slot, if this is the name of a permit. No other lock can have such a
    /// name.
    pub fn permit(&self) -> Option<(Self, u32)> {
        slot::parse(self)
    }
}

impl AsRef<[u8]> for LockName {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for LockName {
    type Err = InvalidName;

    /// As [`LockName::new`].
    fn from_str(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl PartialEq<str> for LockName {
    fn eq(&self, other: &str) -> bool {
        *self.0 == *other.as_bytes()
    }
}

impl PartialEq<&str> for LockName {
    fn eq(&self, other: &&str) -> bool {
        self == *other
    }
}

impl fmt::Display for LockName {
    /// Escapes control characters and invalid UTF-8, so that any name is safe to print in a
    /// terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            Readable(chunk.valid()).fmt(f)?;
            for byte in chunk.invalid() {
                write!(f, "\\x{byte:02x}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for LockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

/// The name cannot be used for a lock.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidName {
    /// The name is empty.
    #[error("the lock's name is empty; give it 1 to {} bytes", LockName::MAX_BYTES)]
    Empty,
    /// The name is longer than [`LockName::MAX_BYTES`].
    #[error(
        "the lock's name has {len} bytes; at most {} are allowed (shorten or hash it)",
        LockName::MAX_BYTES
    )]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The name of a semaphore is longer than
    /// [`Semaphore::MAX_NAME_BYTES`](crate::Semaphore::MAX_NAME_BYTES).
    #[error(
        "the semaphore's name has {len} bytes; at most {} are allowed (shorten or hash it)",
        slot::MAX_NAME_BYTES
    )]
    LongSemaphore {
        /// Its length in bytes.
        len: usize,
    },
    /// The name begins with the prefix that is reserved for semaphore permits.
    #[error("names that begin with {} belong to the permits of semaphores; choose another one", slot::PREFIX)]
    Reserved,
}

debug_as_message!(InvalidName);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_accepts_any_bytes_within_length_limits() {
        assert_eq!(LockName::new(""), Err(InvalidName::Empty));
        assert_eq!(LockName::new([7; 513]), Err(InvalidName::TooLong { len: 513 }));
        assert!(LockName::new([0; 512]).is_ok());
        let odd = LockName::new(b"a\n\xff\xc3\xa9").unwrap();
        assert_eq!(odd.to_string(), "a\\n\\xffé");
    }

    #[test]
    fn name_converts_from_and_compares_with_text() {
        let name: LockName = "Zürich".parse().unwrap();
        assert_eq!(name, "Zürich");
        assert_eq!(&name, "Zürich");
        assert_ne!(name, "Zu\u{308}rich");
        assert_eq!("".parse::<LockName>(), Err(InvalidName::Empty));
        assert_eq!(LockName::new(&name), Ok(name));
    }
}
