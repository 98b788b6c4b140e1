//! Remembers the servers that a client has used at one address.

use std::collections::VecDeque;

use crate::id::Incarnation;

/// Every restart adds one incarnation. A server that was away for more of them is not recognised.
const MAX_FORMER: usize = 64;

/// The incarnations that have served at one address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServerHistory {
    current: Option<Incarnation>,
    former: VecDeque<Incarnation>,
}

impl ServerHistory {
    /// Records the incarnation that serves now. A former one stays former.
    pub(crate) fn observe(&mut self, incarnation: Incarnation) {
        if self.current == Some(incarnation) || self.is_former(incarnation) {
            return;
        }
        self.former.extend(self.current.replace(incarnation));
        if self.former.len() > MAX_FORMER {
            self.former.pop_front();
        }
    }

    /// Whether another incarnation has served here since this one did.
    pub(crate) fn is_former(&self, incarnation: Incarnation) -> bool {
        self.former.contains(&incarnation)
    }
}
