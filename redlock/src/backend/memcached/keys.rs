//! The keys of our items in memcached.
//!
//! The main key of a lock is `prefix:name`, as in the Go framework *due*. A memcached key can have
//! at most 250 bytes, and no spaces or control characters. Names that do not fit are escaped or
//! hashed, under a reserved prefix that plain keys never have.

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use sha2::{Digest, Sha256};

use crate::backend::record::main_key::{ESCAPED, LEAD, plain};
use crate::id::{Incarnation, LockName};

/// The prefix of a main key that is hashed, because its escaped form is too long.
const HASHED: &[u8] = b"#redlock:sha:";
/// The prefix of a fencing counter's key.
const AUXILIARY: &[u8] = b"#redlock:aux:";
/// The prefix of a fencing counter's key that is hashed, because it is too long.
const AUXILIARY_OF_LONG: &[u8] = b"#redlock:aux#";
/// The key of the marker.
pub(super) const MARKER: &[u8] = b"#redlock:marker";
/// The key of the highest counter that ran unusually far ahead of the server's time.
pub(super) const TOP: &[u8] = b"#redlock:top";
/// The key of the roster.
pub(super) const ROSTER: &[u8] = b"#redlock:roster";
/// The key of a random number that tells servers apart.
pub(super) const ID: &[u8] = b"#redlock:id";
/// A key that is never stored.
pub(super) const UNUSED: &[u8] = b"#redlock:unused";

/// The prefix of a canary's key.
const CANARY: &[u8] = b"#redlock:canary:";

/// memcached's limit for a key.
const MAX_KEY_BYTES: usize = 250;
/// The bytes to percent-encode. memcached does not accept spaces or control characters, and an
/// unescaped `%` would make escaped names ambiguous. Non-ASCII bytes are always encoded too.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The key that holds the owner token.
pub(super) fn main(prefix: &str, name: &LockName) -> Vec<u8> {
    let plain = plain(prefix, name.as_bytes());
    let fits = plain.iter().all(|&byte| byte > b' ' && byte != 0x7f);
    if fits && plain.len() <= MAX_KEY_BYTES && !plain.starts_with(LEAD) {
        return plain;
    }

    let encoded = percent_encode(&plain, ENCODED).to_string();
    let escaped = [ESCAPED, encoded.as_bytes()].concat();
    if escaped.len() <= MAX_KEY_BYTES { escaped } else { hashed(HASHED, &plain) }
}

/// The key for the fencing counter.
pub(super) fn auxiliary(main: &[u8]) -> Vec<u8> {
    let key = [AUXILIARY, main].concat();
    if key.len() <= MAX_KEY_BYTES { key } else { hashed(AUXILIARY_OF_LONG, main) }
}

/// The key of the period record.
pub(super) fn period(main: &[u8]) -> Vec<u8> {
    let key = [b"#redlock:period:", main].concat();
    if key.len() <= MAX_KEY_BYTES { key } else { hashed(b"#redlock:period#", main) }
}

/// The key of the canary of an incarnation.
pub(super) fn canary(incarnation: Incarnation) -> Vec<u8> {
    [CANARY, incarnation.to_string().as_bytes()].concat()
}

fn hashed(lead: &[u8], text: &[u8]) -> Vec<u8> {
    let mut key = lead.to_vec();
    key.extend(Sha256::digest(text).iter().flat_map(|byte| format!("{byte:02x}").into_bytes()));
    key
}

/// The index of the server that stores a key, chosen in the same way as in *due*.
pub(super) fn server_of(key: &[u8], servers: usize) -> usize {
    let servers = u32::try_from(servers).unwrap_or(u32::MAX).max(1);
    usize::try_from(crc32fast::hash(key) % servers).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn name(bytes: impl AsRef<[u8]>) -> LockName {
        LockName::new(bytes).unwrap()
    }

    #[test]
    fn valid_main_keys_match_due() {
        assert_eq!(main("due:lock", &name("x")), b"due:lock:x");
        assert_eq!(main("", &name("x%20y")), b"x%20y");
        assert_eq!(main("", &name([b'x'; 250])), [b'x'; 250]);
        assert_eq!(main("", &name("h\u{e9}")), "h\u{e9}".as_bytes());
    }

    #[test]
    fn invalid_keys_are_encoded() {
        assert_eq!(main("p", &name("a b")), b"#redlock:esc:p:a%20b");
        assert_eq!(main("", &name("#redlock:marker")), b"#redlock:esc:#redlock:marker");
        assert_eq!(main("#redlock", &name("marker")), b"#redlock:esc:#redlock:marker");
        let long = main("", &name([b'x'; 251]));
        assert!(long.starts_with(HASHED) && long.len() == HASHED.len() + 64);
        assert_eq!(auxiliary(b"a:b"), b"#redlock:aux:a:b");
        assert!(auxiliary(&[b'x'; 250]).starts_with(AUXILIARY_OF_LONG));
    }

    #[test]
    fn a_server_is_chosen_as_due_chooses_it() {
        // The standard check value of CRC-32 (IEEE), for the input "123456789", is cbf43926.
        assert_eq!(server_of(b"123456789", 1), 0);
        assert_eq!(server_of(b"123456789", 3), 0xcbf4_3926 % 3);
        assert_eq!(server_of(b"123456789", 5), 0xcbf4_3926 % 5);
    }

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![
            vec(any::<u8>(), 1..6),
            vec(Just(b'a'), 1..250),
            Just(b" ".to_vec()),
            Just(b"%20".to_vec()),
            Just(LEAD.to_vec()),
            Just(b"#redlock".to_vec()),
            Just(b"aux:".to_vec()),
            Just(b"esc:".to_vec()),
            Just(b"marker".to_vec()),
        ];
        vec(piece, 1..3).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn keys_fit_and_no_two_collide(
            one in bytes(),
            other in bytes(),
            prefix in prop_oneof![Just(""), Just("#redlock"), Just("p"), Just("a b")],
        ) {
            let (one_main, other_main) = (main(prefix, &name(&one)), main(prefix, &name(&other)));
            prop_assert_eq!(one == other, one_main == other_main);
            prop_assert_eq!(one == other, auxiliary(&one_main) == auxiliary(&other_main));
            prop_assert_ne!(&auxiliary(&one_main), &other_main);
            for key in [one_main.clone(), auxiliary(&one_main)] {
                prop_assert!((1..=250).contains(&key.len()));
                prop_assert!(key.iter().all(|&byte| byte > b' ' && byte != 0x7f));
                prop_assert!(![MARKER, TOP, ROSTER, ID].contains(&&key[..]));
            }
        }
    }
}
