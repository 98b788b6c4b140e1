//! What the auxiliary key of a name holds: `counter`, or `counter mark description`, one string.
//!
//! The mark is the beginning of the described owner's token. An earlier owner's description stays until the
//! next grant. The mark keeps it from being taken for that of a client that only writes the main key: a
//! foreign one, or one without fencing tokens. It reveals 32 of the token's 160 random bits, and only to
//! users who may read the whole token in the main key.

use super::readers;
use crate::id::OwnerToken;
use crate::node::{Description, OwnerId};

/// The length of the mark.
const MARK: usize = 8;

/// A counter with its owner's description, in parts.
pub(super) struct Described<'a> {
    counter: Digits,
    /// Between two spaces.
    mark: [u8; MARK + 2],
    description: &'a Description,
}

impl<'a> Described<'a> {
    pub(super) fn new(counter: u64, owner: &OwnerToken, description: &'a Description) -> Self {
        let mut mark = [b' '; MARK + 2];
        mark[1..=MARK].copy_from_slice(&owner.hex()[..MARK]);
        Self { counter: Digits::new(counter), mark, description }
    }

    /// One behind the other.
    pub(super) fn parts(&self) -> [&[u8]; 3] {
        [self.counter.as_bytes(), &self.mark, self.description.as_bytes()]
    }
}

/// A number in decimal digits.
pub(super) struct Digits {
    digits: [u8; 20],
    first: usize,
}

/// "00" to "99".
static DIGIT_PAIRS: [[u8; 2]; 100] = {
    let mut pairs = [[0; 2]; 100];
    let mut value = 0;
    while value < 100 {
        pairs[value as usize] = [b'0' + value / 10, b'0' + value % 10];
        value += 1;
    }
    pairs
};

impl Digits {
    pub(super) fn new(mut value: u64) -> Self {
        let mut digits = [0; 20];
        let mut first = digits.len();
        // Two digits a step halve the divisions: a counter has sixteen.
        for pair in digits.as_chunks_mut().0.iter_mut().rev() {
            *pair = DIGIT_PAIRS[(value % 100) as usize];
            if value < 100 {
                first -= if value < 10 { 1 } else { 2 };
                break;
            }
            value /= 100;
            first -= 2;
        }
        Self { digits, first }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.digits.get(self.first..).unwrap_or_default()
    }
}

/// The holder of a name, as its two keys describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredHolder {
    pub(super) owner: OwnerId,
    pub(super) description: Option<Description>,
}

impl StoredHolder {
    pub(super) fn of(main: &[u8], behind_counter: &[u8]) -> Self {
        if main.starts_with(readers::HEADER) {
            return Self { owner: OwnerId::SHARED, description: None };
        }
        let said = behind_counter.split_at_checked(MARK).filter(|(mark, _)| main.starts_with(mark));
        let text = said.and_then(|(_, text)| text.strip_prefix(b" "));
        Self { owner: OwnerId::of_stored(main), description: text.and_then(Description::from_stored) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_right_at_every_length() {
        let powers = (0..20).map(|exponent| 10_u64.pow(exponent));
        for value in powers.flat_map(|power| [power - 1, power, u64::MAX / power]) {
            assert_eq!(Digits::new(value).as_bytes(), value.to_string().as_bytes());
        }
    }

    #[test]
    fn a_description_is_that_of_the_owner_it_was_written_for() {
        let owner = |byte| OwnerToken::from_bytes([byte; OwnerToken::BYTES]);
        let said = Description::new("web-3 1 2");
        let stored = Described::new(7, &owner(1), &said).parts().concat();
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
