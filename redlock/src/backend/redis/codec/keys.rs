//! The names of the library's keys on Redis.
//!
//! The main key of a lock is `prefix:name`, as with other Redlock clients. All other keys start
//! with the reserved prefix `#redlock:`. A main key that would start with that prefix is escaped.

use std::borrow::Cow;

use fred::util::redis_keyslot;

pub(crate) use crate::backend::record::main_key::{escaped, main, name_of, unescaped, write_main};
use crate::node::Ticket;

/// The start of the key of a fencing counter.
const AUXILIARY: &[u8] = b"#redlock:aux:{";
/// The start of the key of a period record.
pub(crate) const PERIOD: &str = "#redlock:aux:period:{";
/// The start of every auxiliary key.
pub(crate) const AUXILIARY_LEAD: &str = "#redlock:aux:";
/// The key of a node's marker.
pub(crate) const MARKER: &str = "#redlock:marker";
/// The key that stores the highest fencing counter among those that ran unusually far ahead of the
/// server's clock.
pub(crate) const TOP: &str = "#redlock:top";

/// The key of the roster.
pub(crate) const ROSTER: &str = "#redlock:aux:roster";
/// The key of the AOF signature, which holds a process id and a time. It is kept only in the
/// server's AOF, not in its memory. It cannot collide with a lock's auxiliary keys, because those
/// contain a brace.
pub(crate) const SIGNATURE: &str = "#redlock:aux:signature";
/// A second key that is written along with [`SIGNATURE`], and never read. Redis wraps a script's
/// writes in a transaction only if there are several, and a replay that drops the transactions of
/// locks must drop the signature too.
pub(crate) const SIGNATURE_COMPANION: &str = "#redlock:aux:log";

/// The main key that an auxiliary key belongs to.
pub(crate) fn main_of(auxiliary: &[u8]) -> Option<&[u8]> {
    main_behind_brace(auxiliary.strip_prefix(AUXILIARY)?)
}

/// The main key that a period record belongs to.
pub(crate) fn main_of_period(key: &[u8]) -> Option<&[u8]> {
    main_behind_brace(key.strip_prefix(PERIOD.as_bytes())?)
}

/// Recovers the main key from the `tag}rest` suffix that [`Siblings`] writes. If `rest` is empty,
/// the tag itself is the main key.
fn main_behind_brace(behind: &[u8]) -> Option<&[u8]> {
    let close = behind.iter().position(|&byte| byte == b'}')?;
    let tag = &behind[..close];
    let rest = &behind[close + 1..];

    Some(if rest.is_empty() { tag } else { rest })
}

/// The key of a lock's fencing counter.
pub(crate) fn auxiliary(main: &[u8]) -> Vec<u8> {
    Siblings::of(main).counter().concat()
}

/// Builds a lock's auxiliary keys, which all hash to the same Cluster slot as its main key. Most
/// are returned in parts, so that a request can be encoded without concatenating them first.
pub(crate) struct Siblings<'a> {
    tag: Cow<'a, [u8]>,
    /// The main key, or empty if the main key itself serves as the hash tag.
    rest: &'a [u8],
}

impl<'a> Siblings<'a> {
    pub(crate) fn of(main: &'a [u8]) -> Self {
        if !main.contains(&b'}') {
            return Self { tag: main.into(), rest: b"" };
        }
        // A key that contains `}` cannot serve as a hash tag, because the tag would end there. Use
        // the key's own tag if it has one, and otherwise find a tag that hashes to the same slot.
        let tag = match hash_tag(main) {
            Some(tag) => Cow::Borrowed(tag),
            None => Cow::Owned(tag_in_slot(redis_keyslot(main)).into_bytes()),
        };
        Self { tag, rest: main }
    }

    pub(crate) fn counter(&self) -> [&[u8]; 4] {
        [AUXILIARY, &self.tag, b"}", self.rest]
    }

    pub(crate) fn period(&self) -> Vec<u8> {
        [PERIOD.as_bytes(), &self.tag, b"}", self.rest].concat()
    }

    pub(crate) fn queue(&self) -> [&[u8]; 4] {
        [b"#redlock:aux:queue:{", &self.tag, b"}", self.rest]
    }

    /// The key of the overflow list, which holds the tickets that do not fit into a full wait
    /// queue.
    pub(crate) fn overflow(&self) -> [&[u8]; 4] {
        [b"#redlock:aux:overflow:{", &self.tag, b"}", self.rest]
    }

    /// The key that is set when a ticket leaves the wait queue.
    pub(crate) fn left(&self, ticket: &Ticket) -> Vec<u8> {
        [b"#redlock:aux:left:", ticket.as_bytes(), b":{", &self.tag, b"}", self.rest].concat()
    }
}

/// Returns the key's hash tag, which alone determines its slot: the text between the first `{` and
/// the next `}`, unless that is empty.
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let open = key.iter().position(|&byte| byte == b'{')?;
    let behind = &key[open + 1..];
    let close = behind.iter().position(|&byte| byte == b'}')?;
    Some(&behind[..close]).filter(|tag| !tag.is_empty())
}

/// Finds the smallest number whose decimal form hashes to `slot`. This takes about 16,384 tries on
/// average.
fn tag_in_slot(slot: u16) -> String {
    (0_u64..).map(|n| n.to_string()).find(|tag| redis_keyslot(tag.as_bytes()) == slot).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngAlgorithm;

    use super::*;
    use crate::backend::record::main_key::LEAD;
    use crate::id::LockName;

    fn name(bytes: impl AsRef<[u8]>) -> LockName {
        LockName::new(bytes).unwrap()
    }

    #[test]
    fn a_main_key_is_what_other_redlock_clients_use() {
        assert_eq!(main("due:lock", &name("x")), b"due:lock:x");
        assert_eq!(main("", &name("x")), b"x");
        assert_eq!(main("", &name("#redlock:marker")), b"#redlock:esc:#redlock:marker");
        assert_eq!(main("#redlock", &name("marker")), b"#redlock:esc:#redlock:marker");
    }

    #[test]
    fn an_auxiliary_key_shows_its_slot() {
        assert_eq!(auxiliary(b"a:b"), b"#redlock:aux:{a:b}");
        assert_eq!(auxiliary(b"a:{b}c"), b"#redlock:aux:{b}a:{b}c");
        assert_eq!(
            auxiliary(b"{}a"),
            [&b"#redlock:aux:{"[..], tag_in_slot(redis_keyslot(b"{}a")).as_bytes(), b"}{}a"].concat()
        );
    }

    /// Generates bytes with many braces and reserved prefixes, so that edge cases are common.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![
            vec(prop_oneof![Just(b'{'), Just(b'}'), Just(b'a'), any::<u8>()], 0..6),
            Just(LEAD.to_vec()),
            Just(b"#redlock".to_vec()),
            Just(b"aux:".to_vec()),
            Just(b"esc:".to_vec()),
            Just(b"marker".to_vec()),
        ];
        vec(piece, 1..4)
            .prop_map(|pieces| pieces.concat())
            .prop_filter("a key is never empty", |key| !key.is_empty())
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 512, rng_algorithm: RngAlgorithm::XorShift, failure_persistence: None, ..ProptestConfig::default()
        })]

        #[test]
        fn an_auxiliary_key_lies_in_the_slot_of_its_main_key(key in bytes()) {
            prop_assert_eq!(redis_keyslot(&auxiliary(&key)), redis_keyslot(&key));
        }

        #[test]
        fn no_two_keys_collide(one in bytes(), other in bytes(), prefix in prop_oneof![Just(""), Just("#redlock"), Just("p")]) {
            let (one_main, other_main) = (main(prefix, &name(&one)), main(prefix, &name(&other)));
            prop_assert_eq!(one == other, one_main == other_main);
            prop_assert_eq!(one == other, auxiliary(&one_main) == auxiliary(&other_main));
            prop_assert_ne!(&auxiliary(&one_main), &other_main);
            for own in [MARKER, TOP, ROSTER, SIGNATURE, SIGNATURE_COMPANION] {
                prop_assert_ne!(&other_main[..], own.as_bytes());
                prop_assert_ne!(&auxiliary(&one_main)[..], own.as_bytes());
            }
        }

        #[test]
        fn an_auxiliary_key_gives_its_main_key_back(key in bytes()) {
            let auxiliary = auxiliary(&key);
            prop_assert_eq!(main_of(&auxiliary), Some(&key[..]));
        }

        #[test]
        fn a_main_key_gives_its_name_back(key in bytes(), prefix in prop_oneof![Just(""), Just("#redlock"), Just("p")]) {
            let name = name(&key);
            prop_assert_eq!(name_of(prefix, &main(prefix, &name)), Some(name));
        }
    }
}
