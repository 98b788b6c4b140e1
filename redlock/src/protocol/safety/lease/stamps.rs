//! Chooses the [stamp](crate::protocol::safety::stamp) that a lease stores with its keys.

use std::time::Duration;

use super::LeaseMachine;
use crate::id::{Instant, Ttl};
use crate::protocol::safety::long_keys::outlasts;
use crate::protocol::safety::restart::DEFAULT_MAX_TTL;
use crate::protocol::safety::stamp::{Stamp, StampKind};

impl LeaseMachine {
    /// The stamp of a request that asks for `key_time`. An ordinary lock has none.
    #[inline]
    pub(super) fn stamp(&mut self, key_time: Ttl, tokens: u64, now: Instant) -> Option<Stamp> {
        let kind = self.stamp_kind(key_time)?;
        let ttl = self.terms.ttl.get();
        self.is_stamped = true;

        // The validity may come from an earlier hold with a longer TTL.
        let validity = self.session.valid_until().saturating_since(now);
        let max_validity = self.terms.max_validity.get().max(ttl).max(validity);
        Some(Stamp { kind, key_time: key_time.get(), ttl, max_validity, tokens, wall_age: Duration::ZERO })
    }

    fn stamp_kind(&self, key_time: Ttl) -> Option<StampKind> {
        if self.waits_for_dropped_step() {
            return Some(StampKind::AbandonedStep);
        }

        let usual_time = self.terms.ttl.get().saturating_add(self.extra_time());
        if self.cover.was_requested() && key_time.get() > usual_time {
            return Some(StampKind::LongStep);
        }

        // Once a lease has a stamp, each request must replace it.
        if !self.is_stamped && key_time <= self.terms.max_ttl.min(DEFAULT_MAX_TTL) {
            return None;
        }
        Some(if self.terms.takeover_delay.is_zero() { StampKind::Ttl } else { StampKind::TakeoverDelay })
    }

    /// The number of fencing tokens from the current hold's to the last one that is reserved.
    pub(super) fn tokens_left(&self) -> u64 {
        self.token.zip(self.top).map_or(0, |(token, top)| top.get().saturating_sub(token.get()) + 1)
    }

    /// Whether only an abandoned step keeps the lease.
    pub(crate) fn waits_for_dropped_step(&self) -> bool {
        self.has_dropped_step && self.is_delaying()
    }

    /// Whether a node that misses the release may keep the key for longer than `max_ttl`.
    pub(crate) fn may_leave_stray(&self, now: Instant) -> bool {
        let with_delay = self.terms.ttl.get().saturating_add(self.extra_time());
        with_delay.max(self.cover.requested().saturating_since(now)) > self.terms.max_ttl.get()
    }

    /// Whether a refusal with this remaining time comes from a long key.
    pub(crate) fn is_long(&self, remaining: Option<Duration>) -> bool {
        outlasts(remaining, self.terms.max_ttl.get())
    }

    pub(crate) fn max_ttl(&self) -> Duration {
        self.terms.max_ttl.get()
    }
}
