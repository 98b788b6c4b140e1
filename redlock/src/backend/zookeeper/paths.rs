//! The layout of the znodes, and the escaping of lock names into path segments.

use percent_encoding::{percent_decode_str, percent_encode_byte};

use crate::id::LockName;

/// The prefix of this library's own znodes. A lock name that begins with it is escaped.
const RESERVED_PREFIX: &str = "#redlock:";

/// The paths of one prefix.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    /// The prefix's path, without a trailing slash. Empty for ZooKeeper's root.
    root: String,
}

impl Tree {
    pub(super) fn new(folder: &str, prefix: &str) -> Self {
        let parts = folder.split('/').chain(prefix.split('/')).filter(|part| !part.is_empty());
        let root = parts.fold(String::new(), |root, part| root + "/" + &escape(part.as_bytes()));
        Self { root }
    }

    /// The folder that contains all our znodes, or `None` if that is ZooKeeper's root, which always
    /// exists.
    pub(super) fn root(&self) -> Option<&str> {
        if self.root.is_empty() {
            return None;
        }

        Some(&self.root)
    }

    /// Like [`root`](Self::root), but returns `/` for ZooKeeper's root, so it can be used in
    /// requests.
    pub(super) fn shown_root(&self) -> &str {
        self.root().unwrap_or("/")
    }

    pub(super) fn name(&self, name: &LockName) -> NamePaths {
        self.paths(&escape(name.as_bytes()))
    }

    /// The paths for an already escaped child of the root folder. Returns `None` if that child is
    /// reserved, and so not a lock name.
    pub(super) fn listed(&self, part: &str) -> Option<NamePaths> {
        let is_reserved = part.starts_with(RESERVED_PREFIX) || (self.root.is_empty() && part == "zookeeper");
        if is_reserved {
            return None;
        }

        Some(self.paths(part))
    }

    /// Decodes a child of the root folder into a lock name. Returns `None` if it is not one.
    pub(super) fn listed_name(&self, part: &str) -> Option<LockName> {
        self.listed(part)?;
        LockName::new(Vec::from_iter(percent_decode_str(part))).ok()
    }

    fn paths(&self, part: &str) -> NamePaths {
        let name = format!("{}/{part}", self.root);
        let above = if is_like_lock(part) { self.root().map(str::to_owned) } else { None };
        NamePaths { lock: format!("{name}/{LOCK}"), name, above }
    }

    /// The folders in the prefix's path that are named like a lock or waiter znode, as
    /// `(parent, folder)` pairs.
    pub(super) fn folders_like_locks(&self) -> Vec<(String, String)> {
        let mut folders = Vec::new();
        let mut parent = String::new();

        for part in self.root.split('/').skip(1) {
            let folder = format!("{parent}/{part}");

            // ZooKeeper's root is never a lock name, so its children cannot be mistaken for locks.
            if !parent.is_empty() && is_like_lock(part) {
                folders.push((parent, folder.clone()));
            }
            parent = folder;
        }
        folders
    }

    /// The path of the random id that tells ensembles apart.
    pub(super) fn identity(&self) -> String {
        format!("{}/{RESERVED_PREFIX}id", self.root)
    }

    /// The path of the counter bound, which no fencing counter exceeds.
    pub(super) fn top(&self) -> String {
        format!("{}/{RESERVED_PREFIX}top", self.root)
    }

    /// The path of the znode that stores the highest removed counter.
    pub(super) fn swept(&self) -> String {
        format!("{}/{RESERVED_PREFIX}swept", self.root)
    }

    /// The parent of the period records.
    pub(super) fn periods(&self) -> String {
        format!("{}/{RESERVED_PREFIX}periods", self.root)
    }

    /// The parent of the sessions' markers.
    pub(super) fn sessions(&self) -> String {
        format!("{}/{RESERVED_PREFIX}sessions", self.root)
    }

    pub(super) fn session(&self, id: &str) -> String {
        format!("{}/{RESERVED_PREFIX}sessions/{id}", self.root)
    }
}

/// The znode of a lock, below its name.
const LOCK: &str = "lock";

/// The path of a pin. It uses the reserved prefix, so it cannot collide with a lock name of a
/// nested prefix.
pub(super) fn pin(parent: &str, number: u64) -> String {
    format!("{parent}/{RESERVED_PREFIX}pin-{number}")
}

/// Whether this path segment looks like the znode of a lock or a waiter.
fn is_like_lock(part: &str) -> bool {
    part == LOCK || waiter_number(part).is_some()
}

/// The sequence number in the name of a waiter's znode, or `None` if the znode is not a waiter.
pub(super) fn waiter_number(part: &str) -> Option<i64> {
    part.strip_prefix(NamePaths::WAITER)?.parse().ok()
}

/// The paths of one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NamePaths {
    /// The counter, which is also the parent of all other znodes of the name.
    pub(super) name: String,
    /// The lock itself.
    pub(super) lock: String,
    /// The parent znode, if this name could be mistaken for the parent's lock or one of its
    /// waiters.
    pub(super) above: Option<String>,
}

impl NamePaths {
    /// The prefix of the names of waiters.
    pub(super) const WAITER: &'static str = "wait-";

    /// The path of a new waiter, without its number.
    pub(super) fn waiter(&self) -> String {
        format!("{}/{}", self.name, Self::WAITER)
    }

    /// The path of the child with this name.
    pub(super) fn child(&self, child: &str) -> String {
        format!("{}/{child}", self.name)
    }
}

/// Escapes arbitrary bytes into one path segment. Different inputs give different segments.
///
/// The separator and everything that ZooKeeper forbids become `%XX`, byte by byte. A segment has at
/// most three times [`LockName::MAX_BYTES`], which ZooKeeper accepts.
pub(super) fn escape(name: &[u8]) -> String {
    // These names are special to ZooKeeper or to this library, so their first character is escaped.
    let is_reserved =
        matches!(name, b"." | b".." | b"zookeeper") || name.starts_with(RESERVED_PREFIX.as_bytes());

    let mut part = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            let begins_reserved_name = is_reserved && part.is_empty();
            if is_plain(character) && !begins_reserved_name {
                part.push(character);
            } else {
                push_escaped(&mut part, character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        push_escaped(&mut part, chunk.invalid());
    }
    part
}

/// Whether a character needs no escaping.
fn is_plain(character: char) -> bool {
    // ZooKeeper rejects Java's surrogate, private-use and special characters, which begin at
    // U+D800.
    let is_accepted = !character.is_control() && u32::from(character) < 0xD800;
    is_accepted && character != '/' && character != '%'
}

fn push_escaped(part: &mut String, bytes: &[u8]) {
    part.extend(bytes.iter().copied().map(percent_encode_byte));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn plain_names_stay_readable_and_all_others_become_one_part() {
        for (name, part) in [
            (&b"invoice:42"[..], "invoice:42"),
            ("caf\u{e9} au lait".as_bytes(), "caf\u{e9} au lait"),
            (b"a/b", "a%2Fb"),
            (b"100%", "100%25"),
            (b".", "%2E"),
            (b"..", "%2E."),
            (b"...", "..."),
            (b"zookeeper", "%7Aookeeper"),
            (b"#redlock:id", "%23redlock:id"),
            (b"#1", "#1"),
            (b"a\0\n\x7f", "a%00%0A%7F"),
            (b"\xff\x00", "%FF%00"),
            ("\u{1f512}".as_bytes(), "%F0%9F%94%92"),
            ("\u{85}\u{e000}".as_bytes(), "%C2%85%EE%80%80"),
        ] {
            assert_eq!(escape(name), part);
        }
    }

    #[test]
    fn a_prefix_with_slashes_is_several_levels() {
        let name = LockName::new("a").unwrap();
        assert_eq!(Tree::new("/x/y", "due:lock").name(&name).lock, "/x/y/due:lock/a/lock");
        let root = Tree::new("", "");
        assert_eq!((root.root(), root.shown_root()), (None, "/"));
        assert_eq!(root.name(&name).name, "/a");
        assert_eq!(root.listed("zookeeper"), None);
        assert_eq!(root.listed("#redlock:id"), None);
    }

    #[test]
    fn paths_that_resemble_lock_znodes_are_detected() {
        let above = |prefix, name: &str| Tree::new("", prefix).name(&LockName::new(name).unwrap()).above;
        assert_eq!(above("app/jobs", "lock").as_deref(), Some("/app/jobs"));
        assert_eq!(above("app", "wait-0000000007").as_deref(), Some("/app"));
        for (prefix, name) in [("", "lock"), ("app", "jobs"), ("app", "locks"), ("app", "wait-for-it")] {
            assert_eq!(above(prefix, name), None, "{prefix} {name}");
        }
        let folders = |folder, prefix| Tree::new(folder, prefix).folders_like_locks();
        let pair = |above: &str, folder: &str| (above.to_owned(), folder.to_owned());
        assert_eq!(folders("/lock", "a/lock/b"), [pair("/lock/a", "/lock/a/lock")]);
        assert_eq!(folders("", "a/wait-1"), [pair("/a", "/a/wait-1")]);
        assert_eq!(folders("", "lock"), []);
    }

    proptest! {
        #[test]
        fn a_part_can_be_read_back(name in proptest::collection::vec(any::<u8>(), 1..40)) {
            let part = escape(&name);
            prop_assert!(!part.contains('/') && part != "." && part != "..");
            let bytes = Vec::from_iter(percent_decode_str(&part));
            prop_assert_eq!(bytes, name);
        }
    }
}
