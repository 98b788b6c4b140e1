//! An id to compare the owners that nodes store.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::OnceLock;

use super::OwnerToken;

/// Identifies the owner of a lock, only for comparison. The same owner has the same id on every
/// kind of node. It is never printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct OwnerId(Id);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Id {
    /// An owner value in the format of this library.
    Token(OwnerToken),
    /// The owner value of another library's client, as a hash that differs between processes.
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

        if let Some(token) = OwnerToken::from_hex(owner) {
            return Self(Id::Token(token));
        }

        let hash = KEYS.get_or_init(RandomState::new).hash_one(owner);
        Self(Id::Foreign(hash))
    }

    /// Whether this is the [tombstone](OwnerToken::tombstone) of an owner that was revoked.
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

    /// Whether both are the same owner, before or after a revocation.
    pub(crate) fn is_same_lease(self, other: Self) -> bool {
        if self == other {
            return true;
        }

        let Some(ours) = self.token() else { return false };
        let Some(theirs) = other.token() else { return false };

        // A tombstone keeps only the first bytes of its owner, so it cannot prove that two live
        // tokens are equal.
        let is_one_revoked = ours.is_tombstone() != theirs.is_tombstone();
        is_one_revoked && ours.tombstone() == theirs.tombstone()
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

#[test]
fn owner_id_compares_and_hides_the_token() {
    let token = OwnerToken::from_bytes([7; OwnerToken::BYTES]);
    let id = OwnerId::from(&token);
    assert_eq!(id, OwnerId::of_stored(token.to_hex().as_bytes()));
    assert_ne!(id, OwnerId::of_stored(b"a foreign client's"));
    assert_eq!(format!("{id:?}"), "OwnerId(_)");
}
