//! Changes a node's roster by compare-and-set.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::dispatch::reply_within;
use crate::engine::fleet::Driver;
use crate::id::Roster;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::safety::membership::RosterCopy;

/// The attempts of a write that meets concurrent ones.
const MAX_ATTEMPTS: usize = 8;

/// Why a roster was not changed.
#[derive(Debug)]
pub(crate) enum RosterError<E> {
    /// The caller's function has refused the stored roster.
    Refused(E),
    Node(NodeError),
}

/// Stores the result of `change`, which gets the stored roster. `copy` is the one that was last read. A node that
/// keeps no roster is left alone.
///
/// The node is asked even if `copy` needs no change, because it may have restarted since.
pub(crate) async fn update<E>(
    driver: &Driver,
    node: usize,
    mut copy: RosterCopy,
    timeout: Duration,
    change: impl Fn(Option<&Roster>) -> Result<Roster, E>,
) -> Result<(), RosterError<E>> {
    let store = &driver.nodes()[node];
    let address: Arc<str> = store.address().into();
    let failed = |kind, detail| RosterError::Node(NodeError::without_effect(&address, kind, detail));
    for _ in 0..MAX_ATTEMPTS {
        let new = change(copy.roster()).map_err(RosterError::Refused)?.to_string().into_bytes();
        let expected = match copy {
            RosterCopy::NotKept => return Ok(()),
            RosterCopy::Unread => Vec::new(),
            RosterCopy::Stored(text, _) => text,
        };
        if new.len() > Roster::MAX_BYTES {
            return Err(failed(NodeErrorKind::Unsupported, "the roster is too long; use shorter addresses"));
        }
        let swap = Arc::clone(store).swap_roster(expected, new.clone());
        let stored = match reply_within(&*driver.env, &address, timeout, swap).await {
            Ok(stored) => Some(stored),
            Err(error) if error.kind == NodeErrorKind::Unsupported => None,
            Err(error) => return Err(RosterError::Node(error)),
        };
        copy = RosterCopy::of(stored.as_deref());
        driver.health.iter().for_each(|health| health.note_roster(node, copy.clone()));
        if stored.is_none_or(|stored| stored == new) {
            return Ok(());
        }
    }
    Err(failed(NodeErrorKind::NotReady, "other clients keep changing the roster"))
}
