//! How a store shows that it still has its data: by a marker, or else by its own identity.

pub(crate) mod marker_text;
pub(crate) mod quarantine;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use crate::node::Incarnation;

/// Derives an incarnation for a store without a marker by hashing the values that identify the
/// store. The result is only meaningful within this process.
pub(crate) fn incarnation_of(identity: impl Hash) -> Incarnation {
    Incarnation::new(BuildHasherDefault::<DefaultHasher>::default().hash_one(identity))
}
