//! The error for a list of locks that may be incomplete.

use std::fmt;

use super::unknown;
use crate::engine::fleet::report::in_one_line;
use crate::engine::query::inspect::LockView;
use crate::id::debug_as_message;
use crate::node::NodeError;

/// The list of locks may be incomplete: too few nodes have listed their locks, or a lock's holder
/// is unknown.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub struct ListError {
    /// How many nodes have listed their locks. Nodes that have lost their data, or belong to
    /// another set, do not count.
    pub listed: usize,
    /// How many nodes must list their locks to be sure that none is missed.
    pub needed: usize,
    /// The nodes that caused the error, with the reasons.
    pub nodes: Vec<NodeError>,
    /// The locks that were found, sorted by name. Each is [held or unknown](LockView::occupancy).
    pub found: Vec<LockView>,
}

debug_as_message!(ListError);

impl fmt::Display for ListError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { listed, needed, nodes, found } = self;
        f.write_str("the list may be incomplete: ")?;

        let unknown: Vec<_> = unknown(found).collect();
        if listed < needed {
            let s = if *needed == 1 { "" } else { "s" };
            write!(f, "{needed} node{s} must return a usable list of locks, but only {listed} did")?;
        } else if let [one] = unknown.as_slice() {
            write!(f, "{} may be held", one.name)?;
        } else {
            write!(f, "{} more locks may be held", unknown.len())?;
        }

        if nodes.is_empty() { Ok(()) } else { write!(f, " ({})", in_one_line(nodes)) }
    }
}
