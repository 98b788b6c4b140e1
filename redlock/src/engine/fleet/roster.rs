//! Changes a node's roster by compare-and-set. The roster lists the addresses of each recent node
//! set.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::dispatch::reply_within;
use crate::engine::fleet::Driver;
use crate::id::Roster;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::safety::membership::RosterCopy;

/// How many times a write is attempted if it conflicts with concurrent writes.
const MAX_ATTEMPTS: usize = 8;

/// Why a roster was not changed.
#[derive(Debug)]
pub(crate) enum RosterError<E> {
    /// The `change` callback returned this error when it was given the node's roster.
    Refused(E),
    /// The node failed, the roster is too long, or every attempt conflicted with another client's
    /// write.
    Node(NodeError),
}

/// Applies `change` to the node's roster and stores the result. `copy` is the roster as last read.
/// Nodes that do not keep a roster are left alone.
///
/// The node gets a request even if `copy` does not need a change, because it may have restarted
/// since.
pub(crate) async fn update<E>(
    driver: &Driver,
    node: usize,
    mut copy: RosterCopy,
    timeout: Duration,
    change: impl Fn(Option<&Roster>) -> Result<Roster, E>,
) -> Result<(), RosterError<E>> {
    let store = &driver.nodes()[node];
    let address: Arc<str> = store.address().into();

    for _ in 0..MAX_ATTEMPTS {
        let roster = change(copy.roster()).map_err(RosterError::Refused)?;
        let new = roster.to_string().into_bytes();
        let expected = match copy {
            RosterCopy::NotKept => return Ok(()),
            // Assume that the node has no roster. If it has one, the swap fails and returns it.
            RosterCopy::Unread => Vec::new(),
            RosterCopy::Stored(text, _) => text,
        };
        if new.len() > Roster::MAX_BYTES {
            let detail = "the roster is too long; use shorter addresses";
            let error = NodeError::not_applied(&address, NodeErrorKind::Unsupported, detail);
            return Err(RosterError::Node(error));
        }

        // The node replies with the roster that it has afterwards. After a conflict, the next
        // attempt builds on that.
        let swap = Arc::clone(store).swap_roster(expected, new.clone());
        let stored = match reply_within(&*driver.env, &address, timeout, swap).await {
            Ok(stored) => Some(stored),
            Err(error) if error.kind == NodeErrorKind::Unsupported => None,
            Err(error) => return Err(RosterError::Node(error)),
        };

        copy = RosterCopy::of(stored.as_deref());
        if let Some(restart_guard) = &driver.restart_guard {
            restart_guard.note_roster(node, copy.clone());
        }

        let has_conflict = stored.is_some_and(|stored| stored != new);
        if !has_conflict {
            return Ok(());
        }
    }

    let detail = "other clients keep changing the roster";
    Err(RosterError::Node(NodeError::not_applied(&address, NodeErrorKind::NotReady, detail)))
}
