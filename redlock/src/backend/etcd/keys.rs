//! The names of our keys in etcd.
//!
//! The main key of a lock is `prefix:name`. All other keys begin with a lead of their own. A main key that
//! would begin so is escaped.

use crate::backend::common::main_key;
use crate::id::LockName;

/// Begins the key of a fencing counter.
const AUXILIARY: &[u8] = b"#redlock:aux:";
/// Begins the key of a period record.
pub(super) const PERIOD: &[u8] = b"#redlock:period:";
/// Begins the key of an owner's description.
const DESCRIPTION: &[u8] = b"#redlock:said:";
/// The key of the common counter bound, which no fencing counter exceeds.
pub(super) const TOP: &str = "#redlock:top";

/// The keys of one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keys {
    /// Holds the owner token, on a lease.
    pub(super) main: Vec<u8>,
    /// Holds the fencing counter.
    pub(super) counter: Vec<u8>,
    /// Holds the owner's description, on the lease of its lock. A description on another lease belongs to
    /// another owner.
    pub(super) description: Vec<u8>,
}

impl Keys {
    pub(super) fn of(prefix: &str, name: &LockName) -> Self {
        let main = main_key::main(prefix, name);
        Self { counter: [AUXILIARY, &main].concat(), description: [DESCRIPTION, &main].concat(), main }
    }
}

/// The prefix of the keys that show which names are in use. With an empty prefix every key could be that of a
/// lock, so these are the keys of the counters.
pub(super) fn listed(prefix: &str) -> Vec<u8> {
    match prefix {
        "" => AUXILIARY.to_vec(),
        prefix => main_key::escaped(main_key::plain(prefix, b"")),
    }
}

/// The name that such a key belongs to.
pub(super) fn name_of(prefix: &str, key: &[u8]) -> Option<LockName> {
    let main = if prefix.is_empty() { key.strip_prefix(AUXILIARY)? } else { key };
    main_key::name_of(prefix, main)
}

/// The key of a name's period record.
pub(super) fn period(prefix: &str, name: &LockName) -> Vec<u8> {
    [PERIOD, &main_key::main(prefix, name)].concat()
}

pub(super) fn name_of_period(prefix: &str, key: &[u8]) -> Option<LockName> {
    main_key::name_of(prefix, key.strip_prefix(PERIOD)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(prefix: &str, name: &str) -> [String; 2] {
        let keys = Keys::of(prefix, &LockName::new(name).unwrap());
        [keys.main, keys.counter].map(|key| String::from_utf8(key).unwrap())
    }

    #[test]
    fn a_name_is_read_back_from_a_key_that_is_listed() {
        for prefix in ["", "p", "#redlock"] {
            for name in ["x", "#redlock:top", "p:x"].map(|name| LockName::new(name).unwrap()) {
                let keys = Keys::of(prefix, &name);
                let key = if prefix.is_empty() { keys.counter } else { keys.main };
                assert!(key.starts_with(&listed(prefix)));
                assert_eq!(name_of(prefix, &key), Some(name));
            }
        }
    }

    #[test]
    fn keys_of_locks_and_of_counters_never_collide() {
        assert_eq!(keys("due:lock", "x"), ["due:lock:x", "#redlock:aux:due:lock:x"]);
        assert_eq!(keys("", "x"), ["x", "#redlock:aux:x"]);
        for (prefix, name) in [("", "#redlock:top"), ("#redlock", "top"), ("", "#redlock:aux:x")] {
            let [main, counter] = keys(prefix, name);
            assert!(main.starts_with("#redlock:esc:#redlock:"), "{main}");
            assert_eq!(counter, format!("#redlock:aux:{main}"));
        }
    }
}
