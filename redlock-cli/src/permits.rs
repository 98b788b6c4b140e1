//! Finds the permits of a semaphore by its name. Each permit is a lock of its own on the nodes.

use redlock::{LockName, LockView, Semaphore};

/// The names of all permits that a semaphore with this name can have.
pub(crate) fn names(semaphore: &LockName) -> impl Iterator<Item = LockName> {
    (0..Semaphore::MAX_PERMITS).filter_map(|slot| semaphore.with_slot(slot).ok())
}

/// Whether a node names an owner of this permit, and that owner may hold it.
pub(crate) fn is_in_use(permit: &LockView) -> bool {
    let has_owner = permit.nodes.iter().any(|node| node.answer.as_ref().is_ok_and(|reply| reply.held));
    has_owner && !permit.is_held_by_nobody()
}

/// The name of a lock for people. A permit is shown as its semaphore and its slot.
pub(crate) fn readable_name(name: &LockName) -> String {
    name.permit().map_or_else(|| name.to_string(), |(semaphore, slot)| format!("{semaphore} (slot {slot})"))
}
