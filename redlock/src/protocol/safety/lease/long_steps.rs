//! Keeps the keys of a lease for its long steps.
//!
//! A long step sends no request of its own. While it waits, each extension asks the nodes to keep
//! the keys for its time, which is called its *cover*. The step begins once a quorum has confirmed
//! that, so all steps that wait together share one round.

use std::time::Duration;

use super::{LeaseMachine, Renewal, StepRequest};
use crate::id::{Instant, Ttl};
use crate::protocol::safety::step::{self, KeyLimits};
use crate::protocol::safety::stop::Check;
use crate::protocol::{DriftFactor, StepError};

/// The time for which the keys stay because of long steps. The earliest instant stands for none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cover {
    /// The number of steps that are waiting to begin.
    waiting: u32,
    /// The longest time that one of them has stated.
    longest: Duration,
    /// The number of extensions that have succeeded while steps were waiting.
    rounds: u32,
    /// The steps that have begun need the keys until then, so every extension asks for it.
    needed: Instant,
    /// A quorum keeps the keys until then.
    confirmed: Instant,
    /// Any node may keep them until then.
    requested: Instant,
    /// The latest extension asks for this time, and is still open.
    in_flight: Instant,
    /// The sum of the times that jumps of the clocks have taken from the keys.
    lost_time: Duration,
}

/// The cover that one extension asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CoverRequest {
    pub(super) until: Instant,
    /// The time that the keys had lost before it was sent.
    lost_time: Duration,
}

impl Cover {
    pub(super) fn needed(&self) -> Instant {
        self.needed
    }

    pub(super) fn requested(&self) -> Instant {
        self.requested
    }

    pub(super) fn was_requested(&self) -> bool {
        self.requested != Instant::default()
    }

    /// Records that a quorum has granted this request.
    pub(super) fn confirm(&mut self, request: CoverRequest) {
        let until = request.until.saturating_sub(self.lost_time.saturating_sub(request.lost_time));
        self.confirmed = self.confirmed.max(until);
        if self.waiting > 0 {
            self.rounds = self.rounds.wrapping_add(1);
        }
        self.forget_surplus();
    }

    /// Records that the keys may expire this much earlier, also those of the round in flight.
    pub(super) fn shorten(&mut self, lost_time: Duration) {
        self.confirmed = self.confirmed.saturating_sub(lost_time);
        self.in_flight = self.in_flight.saturating_sub(lost_time);
        self.lost_time = self.lost_time.saturating_add(lost_time);
    }

    pub(super) fn end_round(&mut self) {
        self.in_flight = Instant::default();
    }

    /// No step may rely on a time that the extensions no longer ask for, because they restore the
    /// keys on a node that has lost its data.
    fn forget_surplus(&mut self) {
        if self.waiting == 0 {
            self.longest = Duration::ZERO;
            self.confirmed = self.confirmed.min(self.needed);
        }
    }
}

impl LeaseMachine {
    /// Makes the extensions keep the keys for a long step, until [`end_wait`](Self::end_wait).
    /// `longest_ttl` is the limit of the nodes.
    pub(crate) fn begin_wait(
        &mut self,
        hold: usize,
        request: StepRequest,
        longest_ttl: Duration,
        drift: DriftFactor,
        now: Instant,
    ) -> Result<(), StepError> {
        let terms = self.terms;
        let limits =
            KeyLimits { longest_ttl, max_validity: terms.max_validity, extra_time: terms.extra_time() };
        let limit = step::longest_step(terms.ttl, limits, drift);
        if request.longest > limit {
            let error = StepError::Unsupported { longest: request.longest, limit };
            return Err(self.record_refusal(hold, request, error, now));
        }

        if let Err(error) = step::may_work(self.step_conditions(hold, request, now)) {
            return Err(self.record_refusal(hold, request, error, now));
        }

        self.cover.waiting = self.cover.waiting.saturating_add(1);
        self.cover.longest = self.cover.longest.max(request.longest);
        Ok(())
    }

    /// Ends the wait of a step that has just begun, or never will. From now on, the extensions keep
    /// the keys for it only if it has begun.
    pub(super) fn end_wait(&mut self) {
        if let Some(end) = self.current_work().steps.latest_long_end() {
            let covered_until = step::covered_until(Duration::ZERO, self.terms.ttl, end);
            self.cover.needed = self.cover.needed.max(covered_until.min(self.cover.requested));
        }

        self.cover.waiting = self.cover.waiting.saturating_sub(1);
        self.cover.forget_surplus();
    }

    /// Admits a waiting step if the validity covers it, or a quorum keeps the keys for its time.
    pub(super) fn begin_long_step(
        &mut self,
        hold: usize,
        request: StepRequest,
        stated_end: Instant,
        now: Instant,
    ) -> Result<(), StepError> {
        if self.fits_validity(hold, request, now) {
            return self.begin_step(hold, request, stated_end, now);
        }

        let mut decision = step::may_work(self.step_conditions(hold, request, now));
        if !self.is_covered(stated_end, now) {
            decision = decision.and(Err(StepError::Expiring));
        }
        self.record_step(hold, request, decision, stated_end, now)?;

        self.work_mut().steps.mark_long(stated_end);
        Ok(())
    }

    fn fits_validity(&self, hold: usize, request: StepRequest, now: Instant) -> bool {
        let conditions = self.step_conditions(hold, request, now);
        step::may_start(request.longest, conditions, &self.session.protections).is_ok()
    }

    /// Whether a step may rely on the keys alone. An outage would probably cut it short, and a loop
    /// of such steps must not evade the renewal limit.
    fn is_covered(&self, stated_end: Instant, now: Instant) -> bool {
        stated_end < self.cover.confirmed && !self.is_in_outage && !self.is_past_renew_limit(now)
    }

    /// Whether the wait of a step is over, because it may begin or no renewal can help it.
    pub(crate) fn check_wait(&self, hold: usize, request: StepRequest, now: Instant) -> Check<()> {
        let conditions = self.step_conditions(hold, request, now);
        let is_hopeless = step::may_work(conditions).is_err() || self.is_past_renew_limit(now);
        let stated_end = now.saturating_add(request.longest);
        if is_hopeless || self.is_covered(stated_end, now) || self.fits_validity(hold, request, now) {
            return Check::Done(());
        }

        let mut give_up_at = conditions.validity.margin_begins().min(self.shutdown_refuses_from(request));
        if let Renewal::Until(limit) = self.renewal {
            give_up_at = give_up_at.min(limit);
        }
        Check::RepeatAt(give_up_at.min(self.current_work().heartbeats(now).due().unwrap_or(Instant::NEVER)))
    }

    /// Whether a waiting step needs another extension than the one in flight.
    pub(crate) fn needs_round(&self, hold: usize, request: StepRequest, now: Instant) -> bool {
        let is_waiting = self.check_wait(hold, request, now) != Check::Done(());
        is_waiting && self.cover.in_flight <= now.saturating_add(request.longest)
    }

    /// A number that changes whenever an extension for the waiting steps has succeeded.
    pub(crate) fn cover_rounds(&self) -> u32 {
        self.cover.rounds
    }

    /// The time until which an extension that begins now must keep the keys for long steps.
    pub(super) fn request_cover(&mut self, now: Instant) -> Option<CoverRequest> {
        let mut until = self.cover.needed;
        if self.cover.waiting > 0 {
            until = until.max(step::covered_until(self.cover.longest, self.terms.ttl, now));
        }
        if until <= now {
            return None;
        }

        // Even a round that fails can prolong the keys. The next holder must not inherit their
        // expiry.
        self.handoffs = None;
        self.cover.requested = self.cover.requested.max(until);
        self.cover.in_flight = until;
        Some(CoverRequest { until, lost_time: self.cover.lost_time })
    }

    /// The TTL that keeps a key until this time.
    pub(super) fn long_step_ttl(&self, until: Instant, drift: DriftFactor, now: Instant) -> Option<Ttl> {
        if !self.session.protections.long_step_keys() {
            return None;
        }

        step::ttl_until(until, drift, now)
    }

    /// Whether a long step is live, and its keys outlast the validity. The renewals then go on
    /// despite a renewal limit or a shutdown. That costs others nothing, because the keys stay
    /// anyway. Renewing only until the step's end would let it finish within the stop margin.
    pub(crate) fn step_needs_renewal(&self) -> bool {
        let Some(end) = self.current_work().steps.latest_long_end() else { return false };

        // The keys may stay for longer, because of an earlier step that is done.
        let needed_until = step::covered_until(Duration::ZERO, self.terms.ttl, end);
        self.cover.requested.min(needed_until) > self.session.valid_until()
    }

    /// If a long step that never began may have prolonged keys that are left to expire, the time at
    /// which to release them. Without that step, they would have expired by then.
    pub(crate) fn surplus_release_at(&self, now: Instant) -> Option<Instant> {
        let needed_until = self.keys_needed_until(now).max(self.steps.release_at().unwrap_or_default());
        let has_surplus = needed_until < self.cover.requested && !self.session.is_closing();
        has_surplus.then_some(needed_until)
    }
}
