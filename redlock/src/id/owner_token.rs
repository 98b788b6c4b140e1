//! The secret that proves who owns a lock, and its tombstone.

use std::fmt;

/// The prefix of every tombstone. A random token begins so once in 2^48 times.
const TOMBSTONE_PREFIX: &[u8] = b"revoke";

/// 160 random bits that prove to a node who owns a lock. Every round uses a new token. It is never
/// printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnerToken([u8; Self::BYTES]);

impl OwnerToken {
    /// The length of a token in bytes.
    pub const BYTES: usize = 20;

    /// Wraps bytes, which must come from the operating system's random source.
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    /// The raw bytes. They are a secret: anybody who knows them can release the lock.
    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// The form that is stored on a node: 40 lower-case hexadecimal characters. Also a secret.
    pub fn to_hex(&self) -> String {
        String::from_utf8_lossy(&self.hex()).into_owned()
    }

    /// Reads the form that is stored on a node. `None` if it is something else.
    pub(crate) fn from_hex(hex: &[u8]) -> Option<Self> {
        let hex: &[u8; 2 * Self::BYTES] = hex.try_into().ok()?;

        let mut bytes = [0; Self::BYTES];
        for (byte, &[high, low]) in bytes.iter_mut().zip(hex.as_chunks().0) {
            *byte = hex_value(high)? << 4 | hex_value(low)?;
        }
        Some(Self(bytes))
    }

    /// The token that replaces this owner on a node when it is revoked. It names the owner by the
    /// owner's first bytes. The tombstone of a tombstone is itself.
    #[must_use]
    pub fn tombstone(&self) -> Self {
        if self.is_tombstone() {
            return *self;
        }

        let mut bytes = [0; Self::BYTES];
        let (prefix, rest) = bytes.split_at_mut(TOMBSTONE_PREFIX.len());
        prefix.copy_from_slice(TOMBSTONE_PREFIX);
        rest.copy_from_slice(&self.0[..rest.len()]);
        Self(bytes)
    }

    /// Whether this is the tombstone of a revoked owner.
    pub fn is_tombstone(&self) -> bool {
        self.0.starts_with(TOMBSTONE_PREFIX)
    }

    /// The characters of [`OwnerToken::to_hex`]. Every acquire and release needs them, and the
    /// crate `hex` takes about twice the instructions, both to write and to read them.
    pub(crate) fn hex(&self) -> [u8; 2 * Self::BYTES] {
        /// The two digits of each byte.
        static HEX_PAIRS: [[u8; 2]; 256] = {
            let digits = b"0123456789abcdef";
            let mut pairs = [[0; 2]; 256];
            let mut byte = 0;
            while byte < pairs.len() {
                pairs[byte] = [digits[byte >> 4], digits[byte & 15]];
                byte += 1;
            }
            pairs
        };

        let mut hex = [0; 2 * Self::BYTES];
        for (pair, &byte) in hex.as_chunks_mut().0.iter_mut().zip(&self.0) {
            *pair = HEX_PAIRS[usize::from(byte)];
        }
        hex
    }
}

/// The value of a hexadecimal digit. Upper case is refused, because this library never stores it.
fn hex_value(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

impl fmt::Debug for OwnerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnerToken(secret)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_token_does_not_appear_in_debug_output() {
        let token = OwnerToken::from_bytes([0xab; 20]);
        assert_eq!(token.to_hex(), "ab".repeat(20));
        assert_eq!(format!("{token:?}"), "OwnerToken(secret)");
    }

    #[test]
    fn owner_token_parses_only_its_stored_form() {
        let token = OwnerToken::from_bytes(std::array::from_fn(|at| at as u8 * 13));
        let hex = token.to_hex();
        assert_eq!(OwnerToken::from_hex(hex.as_bytes()), Some(token));
        let odd = [&hex[1..], &hex.to_uppercase(), &format!("{hex}0"), &hex.replace('a', "g"), ""];
        assert!(odd.into_iter().all(|odd| OwnerToken::from_hex(odd.as_bytes()).is_none()));
    }

    #[test]
    fn tombstone_identifies_its_owner_and_is_idempotent() {
        let [one, other] = [1, 2].map(|byte| OwnerToken::from_bytes([byte; 20]));
        assert!(!one.is_tombstone() && one.tombstone().is_tombstone());
        assert_ne!(one.tombstone(), other.tombstone());
        assert_eq!(one.tombstone().tombstone(), one.tombstone());
        assert_eq!(one.tombstone().to_hex()[12..], one.to_hex()[..28]);
    }
}
