//! Hands a lease to the next holder in this process, without contacting the nodes (docs/protocol.md, "Handoff").
//!
//! A *hold* is one holder's use of the lease. The *span* is the range of fencing tokens that the acquisition has
//! reserved, one for each hold. `top` is its last token. For example, with 3 handoffs and a `top` of 104, the holds get
//! the tokens 101 to 104.

use std::time::Duration;

use super::{LeaseMachine, Outcome, Removal, Renewal, State, Terms};
use crate::id::{FencingToken, Instant};

/// Handoffs end this long after the grant. By then the cost of acquiring again is small in comparison, and other
/// processes have waited long enough.
const MAX_HANDOFF_AGE: Duration = Duration::from_millis(100);

impl Terms {
    /// The number of handoffs that these terms allow. `None` if the lease stays with one holder.
    pub(super) fn handoffs(&self) -> Option<u32> {
        // Never hand off a shared lease, because it could reach a writer. A minimum hold time also rules out handoffs,
        // because nobody else may get the lock during it.
        if self.is_shared || self.at_least.is_some() {
            return None;
        }

        self.handoff
    }
}

impl LeaseMachine {
    /// Gives the first hold the lowest token of the span that ends at `top`. Even that token exceeds all earlier ones,
    /// because each node advanced its counter by the whole span.
    pub(super) fn take_span(&mut self, top: Option<FencingToken>) {
        self.top = top;
        self.token = top;

        // Without fencing or without handoffs, there is no span.
        let Some(top) = top else { return };
        let Some(handoffs) = self.handoffs else { return };

        match top.get().checked_sub(handoffs.into()).and_then(FencingToken::new) {
            Some(first) => self.token = Some(first),
            // The counter is too small for a span, so the node ignored the span and issued a single token.
            None => self.handoffs = None,
        }
    }

    /// Raises the token of the current hold. If the new token lies beyond the span, an extension must first store it on
    /// the nodes.
    pub(super) fn raise_token(&mut self, token: FencingToken) -> Outcome {
        let is_stored = self.top >= Some(token);
        self.token = self.token.max(Some(token));
        self.top = self.top.max(Some(token));

        // Stop handoffs, because the tokens after this one may belong to somebody else.
        self.handoffs = None;

        if is_stored { Outcome::Done } else { Outcome::NeedsExtension }
    }

    /// Ends a hold and advances to the next token in one step, so that a loss always belongs to exactly one of the two
    /// holds.
    pub(super) fn offer(&mut self, hold: usize, now: Instant) -> Outcome {
        let is_held = self.state == State::Held && hold == self.hold() && now < self.lost_at();
        if !is_held {
            return Outcome::Refused;
        }
        let Some(handoffs) = self.handoffs else { return Outcome::Refused };

        // Give other processes a turn once the lease has run out of handoffs, or is too old for another one.
        let protections = &self.session.protections;
        let is_too_old =
            now.saturating_since(self.granted_at) >= MAX_HANDOFF_AGE && protections.handoff_bound();
        if handoffs == 0 || is_too_old {
            return Outcome::Yield;
        }

        self.handoffs = Some(handoffs - 1);
        if protections.handoff_token() {
            self.token = self.token.and_then(|token| FencingToken::new(token.get() + 1));
        }

        // This holder has stopped working, so its request to keep the keys after a loss does not apply to the next one.
        self.removal = Removal::Release;

        self.former.push(self.session.valid_until());
        self.await_holder(now);
        Outcome::Done
    }

    /// Offers an undelivered lease to a waiter. The token is unchanged, because no caller has seen it.
    pub(super) fn set_aside(&mut self, now: Instant) {
        if self.state == State::Undelivered {
            self.await_holder(now);
        }
    }

    /// Makes the lease wait for a holder. Renewal ends after one TTL, because the next holder may never be polled.
    pub(super) fn await_holder(&mut self, now: Instant) {
        self.state = State::Offered;
        self.held_since = now;
        self.renewal = Renewal::Until(now.saturating_add(self.terms.ttl.get()));
    }

    /// Whether the keys on the nodes give a holder with these terms all that it asks for, apart from the TTL.
    fn can_serve(&self, wanted: Terms) -> bool {
        // The first hold is not a handoff, so it is always allowed on the terms that the lease was acquired with.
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

        // The waiter must allow handoffs too. It also needs the same takeover delay, which is already part of the keys'
        // expiry.
        wanted.handoffs().is_some() && wanted.takeover_delay == self.terms.takeover_delay
    }

    /// Begins the next hold on its own terms, with at least half of its TTL left.
    /// With too little validity, the lease stays offered and needs an extension first.
    pub(super) fn begin(&mut self, terms: Terms, now: Instant) -> Outcome {
        if self.state != State::Offered || !self.can_serve(terms) {
            return Outcome::Refused;
        }

        let remaining = self.session.valid_until().saturating_since(now);
        let has_enough_validity = self.terms.ttl >= terms.ttl && remaining >= terms.ttl.get() / 2;

        // Adopt the new terms even if the hold cannot begin yet, so that the extension requests the new TTL.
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
