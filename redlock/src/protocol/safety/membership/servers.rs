//! Recognises a server that is listed under two addresses, or that comes back to an address after
//! another server replaced it.
//!
//! An incarnation is the random id of a server's data. Each quarantine gives the server a new one.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use crate::id::Incarnation;
use crate::protections::Protections;

/// How many former incarnations are remembered for an address. Each restart adds one, so a server
/// that returns after more restarts than this is not recognised.
const MAX_FORMER_SERVERS: usize = 64;

/// The incarnations that have served at one address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerHistory {
    current: Option<Incarnation>,
    former: VecDeque<Incarnation>,
}

impl ServerHistory {
    /// Records the incarnation that now serves at this address. A former incarnation never becomes
    /// current again: it lacks the locks granted while it was away, so `has_returned` must keep
    /// reporting it.
    pub(crate) fn observe(&mut self, incarnation: Incarnation) {
        if self.current == Some(incarnation) || self.former.contains(&incarnation) {
            return;
        }

        if let Some(replaced) = self.current {
            self.former.push_back(replaced);
        }
        self.current = Some(incarnation);

        if self.former.len() > MAX_FORMER_SERVERS {
            self.former.pop_front();
        }
    }

    /// Whether `server` was at this address earlier, and was then replaced by another incarnation.
    pub(crate) fn has_returned(&self, server: Option<Incarnation>, protections: &Protections) -> bool {
        protections.returned_server() && server.is_some_and(|server| self.former.contains(&server))
    }
}

/// Finds two nodes that share a process or an incarnation, and so are one server.
pub(crate) fn same_server(nodes: &[(Option<&str>, Option<Incarnation>)]) -> Option<(usize, usize)> {
    for (second, &(processes, incarnation)) in nodes.iter().enumerate() {
        for (first, &(earlier_processes, earlier_incarnation)) in nodes[..second].iter().enumerate() {
            let share_incarnation = incarnation.is_some() && incarnation == earlier_incarnation;
            if share_incarnation || share_process(earlier_processes, processes) {
                return Some((first, second));
            }
        }
    }

    None
}

/// Whether two nodes have a process id in common. For a node with several processes, the string
/// contains all their ids, separated by `+`.
fn share_process(first: Option<&str>, second: Option<&str>) -> bool {
    let Some(first) = first else { return false };
    let Some(second) = second else { return false };

    first.split('+').any(|id| second.split('+').any(|other| id == other))
}
