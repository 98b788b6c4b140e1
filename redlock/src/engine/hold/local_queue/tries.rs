//! The local queue of `try_acquire`, and of callers with a retry limit. A caller stays in this
//! queue for just one round.
//!
//! A few callers send rounds at a time, or only one after a refusal. The waiting callers reuse the
//! refusal of a round, but only if they arrived before it was sent. A caller thus never gets a
//! result from before its call. Grants are never shared.

use std::sync::Arc;

use super::{LocalQueue, Place, Rule};
use crate::engine::hold::lease::RoundError;
use crate::node::{LockMode, ReaderEntry};

/// The most writers that may have a round in flight at once. More would only split the votes. After
/// a refusal, the limit drops to one.
const MAX_ACTIVE_WRITERS: usize = 4;

#[derive(Debug)]
pub(super) struct Tries {
    /// The number of callers that may have a round in flight.
    pub(super) width: usize,
    max_width: usize,
    /// The latest refusal, with the id of the first caller that arrived too late to share it.
    refusal: Option<(Arc<RoundError>, u64)>,
}

impl Tries {
    pub(super) fn new(mode: LockMode) -> Self {
        let width = match mode {
            LockMode::Exclusive => MAX_ACTIVE_WRITERS,
            // Readers do not compete for votes, so only the nodes' limit of readers applies.
            LockMode::Shared => ReaderEntry::MAX_PER_NAME,
        };
        Self { width, max_width: width, refusal: None }
    }
}

impl LocalQueue {
    fn tries(&mut self) -> Option<&mut Tries> {
        if let Rule::Tries(tries) = &mut self.rule { Some(tries) } else { None }
    }
}

impl<'a> Place<'a> {
    /// The refusal of a round that was sent after this caller arrived.
    pub(crate) fn shared_refusal(&self) -> Option<RoundError> {
        let (refusal, sent_before) = self.with_queue(|queue| queue.tries()?.refusal.clone())?;

        // Ignore a round that was sent before this caller arrived, because the lock may have been
        // released since.
        if self.id >= sent_before {
            return None;
        }
        Some(Arc::unwrap_or_clone(refusal))
    }

    /// Stops waiting for the callers that are active now. Their futures may never be polled again.
    pub(crate) fn pass_active(&self) {
        self.change(|queue| queue.order.dismiss_active());
    }

    /// Notes which callers may share the refusal of this round. Call this before the round is sent.
    pub(crate) fn begin_try(self) -> Try<'a> {
        let sent_before = self.local_queues.state().next_id;
        Try { place: self, sent_before }
    }
}

/// A round whose refusal others may share.
pub(crate) struct Try<'a> {
    place: Place<'a>,
    /// Callers with a lower id arrived before the round was sent, so they may reuse its refusal.
    sent_before: u64,
}

impl Try<'_> {
    /// Lets one more caller send at a time, up to the maximum.
    pub(crate) fn granted(self) {
        self.place.with_queue(|queue| {
            if let Some(tries) = queue.tries() {
                tries.width = tries.max_width.min(tries.width + 1);
            }
        });
    }

    /// Shares the refusal with the callers that arrived before the round. Later ones send one at a
    /// time.
    pub(crate) fn refused(self, failure: &RoundError) {
        let Self { place, sent_before } = self;
        // The queue counts this caller too. Avoid cloning the failure if there is nobody to share
        // it with.
        let has_others = place.waiting() > 1;
        let mut refusal = has_others.then(|| (Arc::new(failure.clone()), sent_before));

        place.change(|queue| {
            queue.order.dismiss_before(sent_before);
            let Some(tries) = queue.tries() else { return };
            tries.width = 1;

            // Keep the refusal of the later round, because more callers can share it. The other one
            // is dropped outside of the mutex.
            let is_latest = tries.refusal.as_ref().is_none_or(|&(_, known)| known <= sent_before);
            if has_others && is_latest {
                std::mem::swap(&mut tries.refusal, &mut refusal);
            }
        });
    }
}
