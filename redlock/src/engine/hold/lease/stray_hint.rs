//! Notices votes that suggest a stray key, so that only they cost an inspection.

use crate::engine::fleet::report::NodeVote;
use crate::node::{OwnerId, RefusalReason};
use crate::protocol::safety::lease::LeaseMachine;

/// The votes of one lease so far.
#[derive(Debug, Default)]
pub(super) struct StrayHint {
    /// The owner of a long key for which a node has refused.
    long_owner: Option<OwnerId>,
    /// Whether a node has no long key.
    has_other_vote: bool,
}

impl StrayHint {
    /// Records a vote. Returns true if one node has a long key that another lacks. The keys of an
    /// ordinary holder are on all nodes.
    #[inline]
    pub(super) fn record(&mut self, vote: &NodeVote, machine: &LeaseMachine) -> bool {
        match vote {
            NodeVote::Granted => self.has_other_vote = true,
            NodeVote::Refused(refusal) if refusal.reason == RefusalReason::Held => {
                let long_owner = refusal.owner.filter(|_| machine.is_long(refusal.remaining));
                self.has_other_vote |=
                    long_owner.is_none() || self.long_owner.is_some_and(|known| Some(known) != long_owner);
                self.long_owner = long_owner.or(self.long_owner);
            }
            _ => return false,
        }

        self.has_other_vote && self.long_owner.take().is_some()
    }
}
