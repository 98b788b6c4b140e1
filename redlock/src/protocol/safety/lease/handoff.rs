//! Hands a lease to the next holder in this process, without contacting the nodes
//! (docs/internals/protocol.md, "Handoff").
//!
//! A *hold* is one holder's use of the lease. The *span* is the range of fencing tokens that the
//! acquisition has reserved, one for each hold. `top` is its last token. For example, with 3
//! handoffs and a `top` of 104, the holds get the tokens 101 to 104.

use std::time::Duration;

use super::{Disposal, Ending, LeaseMachine, Outcome, Renewal, State, Terms};
use crate::id::{FencingToken, Instant};

/// Handoffs end this long after the grant. By then the cost of acquiring again is small in
/// comparison, and other processes have waited long enough.
const MAX_HANDOFF_AGE: Duration = Duration::from_millis(100);

impl Terms {
    /// The number of handoffs that these terms allow. `None` if the lease stays with one holder.
    pub(super) fn handoffs(&self) -> Option<u32> {
        // Never hand off a shared lease, because it could reach a writer. A minimum hold time also
        // rules out handoffs, because nobody else may get the lock during it.
        if self.is_shared || self.at_least.is_some() {
            return None;
        }

        self.handoff
    }
}

impl LeaseMachine {
    /// Records the range of reserved fencing tokens, which ends at `top`, and gives the lowest one
    /// to the first hold. Even that token exceeds those of all earlier leases, because each node
    /// advanced its counter by the size of the whole range.
    pub(super) fn take_span(&mut self, top: Option<FencingToken>) {
        self.top = top;
        self.token = top;

        // Without fencing or without handoffs, there is no span.
        let Some(top) = top else { return };
        let Some(handoffs) = self.handoffs else { return };

        match top.get().checked_sub(handoffs.into()).and_then(FencingToken::new) {
            Some(first) => self.token = Some(first),
            // `top` is too small to be the end of a whole span, so the node must have issued a
            // single token. Disable handoffs, because there are no tokens for them.
            None => self.handoffs = None,
        }
    }

    /// Raises the fencing token of the current hold to at least `token`.
    ///
    /// Returns `NeedsExtension` if `token` is above `top`, the highest token reserved for this
    /// lease. The caller must then extend the lease, which stores the token on the nodes, before
    /// using the token.
    pub(super) fn raise_token(&mut self, token: FencingToken) -> Outcome {
        let is_stored = self.top >= Some(token);
        self.token = self.token.max(Some(token));
        self.top = self.top.max(Some(token));

        // Stop handoffs, because the tokens after this one may belong to somebody else.
        self.handoffs = None;

        if is_stored { Outcome::Done } else { Outcome::NeedsExtension }
    }

    /// Ends a hold, and offers the lease to the next holder with the next fencing token. Both
    /// happen in one step, so that a loss of the lease always affects exactly one of the two holds.
    pub(super) fn offer(&mut self, hold: usize, now: Instant) -> Disposal {
        let is_held = self.state == State::Held && hold == self.hold() && now < self.lost_at();
        if !is_held || !self.may_release(self.ending, now) {
            return Disposal::Release;
        }
        let Some(handoffs) = self.handoffs else { return Disposal::Release };

        // Work that was forced to end counts as a loss, which a handoff would hide.
        if self.given_up().is_some() {
            return Disposal::Release;
        }

        // Give other processes a turn once the lease has run out of handoffs, or is too old for
        // another one.
        let protections = &self.session.protections;
        let is_too_old =
            now.saturating_since(self.granted_at) >= MAX_HANDOFF_AGE && protections.handoff_bound();
        if handoffs == 0 || is_too_old {
            return Disposal::Yield;
        }

        self.handoffs = Some(handoffs - 1);
        if protections.handoff_token() {
            self.token = self.token.and_then(|token| FencingToken::new(token.get() + 1));
        }

        self.ending = Ending::Stopped;
        self.work = None;
        self.former.push(self.session.valid_until());
        self.await_holder(now);
        Disposal::Offer
    }

    /// Offers an undelivered lease to a waiter. The token is unchanged, because no caller has seen
    /// it.
    pub(super) fn set_aside(&mut self, now: Instant) {
        if self.state == State::Undelivered {
            self.await_holder(now);
        }
    }

    /// Puts the lease on offer. It is renewed for only one more TTL, in case the waiter's future is
    /// never polled and so never takes it.
    pub(super) fn await_holder(&mut self, now: Instant) {
        self.state = State::Offered;
        self.held_since = now;
        self.renewal = Renewal::Until(now.saturating_add(self.terms.ttl.get()));
    }

    /// Whether this lease can be given to a waiter that asks for the `wanted` terms. The TTL need
    /// not match, because an extension can make up for it.
    fn can_serve(&self, wanted: Terms) -> bool {
        // The first hold is not a handoff, so it is always allowed on the terms that the lease was
        // acquired with.
        if self.former.is_empty() && wanted == self.terms {
            return true;
        }

        // Never pass on a reader's lease. `offer` checks this too, but `set_aside` does not.
        if self.terms.is_shared {
            return false;
        }

        if wanted.is_fenced && !self.terms.is_fenced {
            return false;
        }

        // The waiter must allow handoffs too. It also needs the same takeover delay, which is
        // already part of the keys' expiry.
        wanted.handoffs().is_some() && wanted.extra_time() == self.terms.extra_time()
    }

    /// Begins the next hold with the new holder's `terms`. The holder must start with at least half
    /// of its TTL left. If the validity is too short, the lease stays offered and this returns
    /// `NeedsExtension`.
    pub(super) fn begin(&mut self, terms: Terms, now: Instant) -> Outcome {
        if self.state != State::Offered || !self.can_serve(terms) {
            return Outcome::Refused;
        }

        let remaining = self.session.valid_until().saturating_since(now);

        // The previous holder may have accepted a deduction that this one cannot afford.
        let needs_whole_ttl = self.session.is_shortened && terms.needs_whole_ttl();
        let needed = if needs_whole_ttl { terms.ttl.get() } else { terms.ttl.get() / 2 };
        let has_enough_validity = self.terms.ttl >= terms.ttl && remaining >= needed;

        // Adopt the new terms even if the hold cannot begin yet, so that the extension requests the
        // new TTL.
        self.terms = terms;
        if !has_enough_validity && self.session.protections.handoff_validity() {
            return Outcome::NeedsExtension;
        }

        self.state = State::Undelivered;
        self.held_since = now;
        self.restart_renew_limit(now);
        Outcome::Done
    }
}
