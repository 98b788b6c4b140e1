//! Hands a lease to the next holder in this process, without the nodes (docs/protocol.md, "Handing over").

use std::time::Duration;

use super::{LeaseMachine, Outcome, Renewal, State, Terms};
use crate::id::{FencingToken, Instant};

/// Hand-overs end this long after the grant. By then a round trip matters little, and other processes have waited
/// long enough.
const MAX_HANDOVER_AGE: Duration = Duration::from_millis(100);

impl Terms {
    /// A writer must not get a reader's entry, and nobody may get in during a minimum hold time.
    pub(super) fn handovers(&self) -> Option<u32> {
        self.handoff.filter(|_| !self.is_shared && self.at_least.is_none())
    }
}

impl LeaseMachine {
    /// Takes the first token of the span that ends with `top`. It is above all earlier tokens, because each node's
    /// counter has moved by the whole span.
    pub(super) fn take_span(&mut self, top: Option<FencingToken>) {
        let first = top.zip(self.handovers).and_then(|(top, more)| top.get().checked_sub(more.into()));
        (self.top, self.token) = (top, first.and_then(FencingToken::new));
        // A node that counts no spans has given one token.
        if self.token.is_none() && top.is_some() {
            (self.token, self.handovers) = (top, None);
        }
    }

    /// Ends all hand-overs, because the tokens after `token` may belong to somebody else.
    pub(super) fn raise_token(&mut self, token: FencingToken) -> Outcome {
        let is_stored = self.top >= Some(token);
        self.handovers = None;
        self.token = self.token.max(Some(token));
        self.top = self.top.max(Some(token));
        if is_stored { Outcome::Done } else { Outcome::NeedsExtension }
    }

    /// Ends a hold and draws the next token in one step. So a loss ends either this hold or the next one.
    pub(super) fn offer(&mut self, hold: usize, now: Instant) -> Outcome {
        let protections = self.session.protections;
        let is_held = self.state == State::Held && hold == self.hold() && now < self.lost_at();
        let Some(handovers) = self.handovers.filter(|_| is_held) else { return Outcome::Refused };
        if handovers == 0
            || (now.saturating_since(self.granted_at) >= MAX_HANDOVER_AGE && protections.handoff_bound())
        {
            return Outcome::Yield;
        }
        self.handovers = Some(handovers - 1);
        if protections.handoff_token() {
            self.token = self.token.and_then(|token| FencingToken::new(token.get() + 1));
        }
        self.former.push(self.session.valid_until());
        self.await_holder(now);
        Outcome::Done
    }

    /// Offers the first hold. No caller has seen its token, so that stays.
    pub(super) fn set_aside(&mut self, now: Instant) {
        if self.state == State::Undelivered {
            self.await_holder(now);
        }
    }

    /// Renewal ends after one TTL, because the next holder may never be polled.
    pub(super) fn await_holder(&mut self, now: Instant) {
        self.state = State::Offered;
        self.held_since = now;
        self.renewal = Renewal::Until(now.saturating_add(self.terms.ttl.get()));
    }

    /// Whether the keys on the nodes give a holder with these terms all that it asks for, apart from the TTL.
    fn can_serve(&self, wanted: Terms) -> bool {
        if self.former.is_empty() && wanted == self.terms {
            return true;
        }

        // A lease that was set aside has not passed the checks of `offer`, so it may be a reader's.
        if self.terms.is_shared {
            return false;
        }

        if wanted.is_fenced && !self.terms.is_fenced {
            return false;
        }

        wanted.handovers().is_some() && wanted.takeover_delay == self.terms.takeover_delay
    }

    /// Begins the next hold on its own terms, with at least half of its TTL left.
    pub(super) fn begin(&mut self, terms: Terms, now: Instant) -> Outcome {
        if self.state != State::Offered || !self.can_serve(terms) {
            return Outcome::Refused;
        }

        let left = self.session.valid_until().saturating_since(now);
        let is_enough = self.terms.ttl >= terms.ttl && left >= terms.ttl.get() / 2;
        self.terms = terms;
        if !is_enough && self.session.protections.handoff_validity() {
            return Outcome::NeedsExtension;
        }
        self.state = State::Undelivered;
        self.held_since = now;
        self.restart_renew_limit(now);
        Outcome::Done
    }
}
