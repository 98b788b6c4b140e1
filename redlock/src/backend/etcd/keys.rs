//! The names of our keys in etcd.
//!
//! The main key of a lock is `prefix:name`. All other keys begin with a reserved prefix, and a main
//! key that happens to begin the same way is escaped.

use crate::backend::record::main_key;
use crate::id::LockName;

/// The key prefix of fencing counters.
const AUXILIARY: &[u8] = b"#redlock:aux:";
/// The key prefix of period records.
pub(super) const PERIOD: &[u8] = b"#redlock:period:";
/// The key prefix of owner descriptions.
const DESCRIPTION: &[u8] = b"#redlock:said:";
/// The key that stores the counter bound, which no fencing counter exceeds.
pub(super) const TOP: &str = "#redlock:top";
/// The key of the random id that the store keeps as long as it keeps its locks.
pub(super) const ID: &str = "#redlock:id";
/// The key whose lease and value show the age of a new id.
pub(super) const QUARANTINE: &str = "#redlock:quarantine";

/// The keys of one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keys {
    /// Holds the owner token. This key is attached to the lock's lease.
    pub(super) main: Vec<u8>,
    /// Holds the fencing counter.
    pub(super) counter: Vec<u8>,
    /// Holds the owner's description, and is attached to the lock's lease too. A description on a
    /// different lease belongs to another owner.
    pub(super) description: Vec<u8>,
}

impl Keys {
    pub(super) fn of(prefix: &str, name: &LockName) -> Self {
        let main = main_key::main(prefix, name);
        Self { counter: [AUXILIARY, &main].concat(), description: [DESCRIPTION, &main].concat(), main }
    }
}

/// The key prefix to scan when listing lock names. If the configured prefix is empty, any key could
/// be a lock, so the counter keys are scanned instead.
pub(super) fn listed(prefix: &str) -> Vec<u8> {
    match prefix {
        "" => AUXILIARY.to_vec(),
        prefix => main_key::escaped(main_key::plain(prefix, b"")),
    }
}

/// Extracts the lock name from a key that begins with the [`listed`] prefix.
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
