//! Recognises a server that has two addresses, or that returns to one.

use std::collections::VecDeque;

use crate::id::Incarnation;
use crate::protections::Protections;

/// Every restart adds one incarnation. A server that was away for more of them is not recognised.
const MAX_FORMER_SERVERS: usize = 64;

/// The incarnations that have served at one address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerHistory {
    current: Option<Incarnation>,
    former: VecDeque<Incarnation>,
}

impl ServerHistory {
    /// Records the incarnation that serves now. A former one stays former.
    pub(crate) fn observe(&mut self, incarnation: Incarnation) {
        if self.current == Some(incarnation) || self.former.contains(&incarnation) {
            return;
        }
        self.former.extend(self.current.replace(incarnation));
        if self.former.len() > MAX_FORMER_SERVERS {
            self.former.pop_front();
        }
    }

    /// Whether another incarnation has served here since this one did.
    pub(crate) fn has_returned(&self, server: Option<Incarnation>, protections: &Protections) -> bool {
        protections.returned_server() && server.is_some_and(|server| self.former.contains(&server))
    }
}

/// Two nodes that share a process or an incarnation. A node of several processes joins their ids with `+`.
pub(crate) fn same_server(nodes: &[(Option<&str>, Option<Incarnation>)]) -> Option<(usize, usize)> {
    let processes = |node: usize| nodes[node].0.into_iter().flat_map(|ids| ids.split('+'));
    let are_same = |&(first, second): &(usize, usize)| {
        (nodes[first].1.is_some() && nodes[first].1 == nodes[second].1)
            || processes(first).any(|one| processes(second).any(|other| one == other))
    };
    (0..nodes.len()).flat_map(|second| (0..second).map(move |first| (first, second))).find(are_same)
}
