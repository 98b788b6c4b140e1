//! Admits the steps of a hold, keeps the keys for a long step, and keeps a lease beyond its last
//! hold while an abandoned step may still take effect.

use std::time::Duration;

use super::{End, LeaseMachine, Outcome, State};
use crate::id::{Instant, Ttl};
use crate::protocol::safety::ending::{Safeguards, may_release};
use crate::protocol::safety::step::{self, Conditions, KeyLimits, StepError};
use crate::protocol::safety::stop::Report;
use crate::protocol::{DriftFactor, LostReason};

/// The effect of abandoned steps on a lease. Work that ends within its stop margin counts as one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Steps {
    /// No step was abandoned.
    Done,
    /// The keys must stay until this time.
    Abandoned { release_at: Instant },
    /// The last hold has ended with this validity, and the lease only waits for its release.
    Delaying { release_at: Instant, valid_until: Instant },
}

impl Steps {
    pub(super) fn release_at(self) -> Option<Instant> {
        match self {
            Self::Done => None,
            Self::Abandoned { release_at } | Self::Delaying { release_at, .. } => Some(release_at),
        }
    }
}

/// A step that a holder asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StepRequest {
    pub(crate) longest: Duration,
    /// Whether the step has got its work token. Without one, the lock could be released under it.
    pub(crate) has_token: bool,
}

impl LeaseMachine {
    /// Admits a step that the validity covers. It is live until [`Report::StepEnded`].
    pub(crate) fn begin_step(
        &mut self,
        hold: usize,
        request: StepRequest,
        stated_end: Instant,
        now: Instant,
    ) -> Result<(), StepError> {
        let conditions = self.step_conditions(hold, request, now);
        let decision = step::may_start(request.longest, conditions, &self.session.protections);
        self.record_step(hold, decision, stated_end, now)
    }

    /// Makes every later extension keep the keys for a long step, and returns the time until which
    /// they do. The step may begin once such an extension has succeeded. `longest_ttl` is the limit
    /// of the nodes, and `is_renewed` is false if the client has stopped all renewals.
    pub(crate) fn cover_long_step(
        &mut self,
        hold: usize,
        request: StepRequest,
        longest_ttl: Duration,
        drift: DriftFactor,
        is_renewed: bool,
        now: Instant,
    ) -> Result<Instant, StepError> {
        let terms = self.terms;
        let limits =
            KeyLimits { longest_ttl, max_validity: terms.max_validity, extra_time: terms.extra_time() };
        let limit = step::longest_step(terms.ttl, limits, drift);
        if request.longest > limit {
            return Err(StepError::Unsupported { longest: request.longest, limit });
        }

        if let Err(error) = self.may_start_long_step(hold, request, is_renewed, now) {
            return Err(self.record_refusal(hold, error, now));
        }

        // Do this before the round, because even one that fails can prolong the keys. The next
        // holder must not inherit their expiry.
        let until = step::covered_until(request.longest, self.terms.ttl, now);
        self.covered_until = self.covered_until.max(Some(until));
        self.handoffs = None;
        Ok(until)
    }

    /// Admits a long step after its round. `kept_until` is the time until which a quorum keeps the
    /// keys, or `None` if the round has failed or the client has stopped all renewals.
    pub(crate) fn begin_long_step(
        &mut self,
        hold: usize,
        request: StepRequest,
        stated_end: Instant,
        kept_until: Option<Instant>,
        now: Instant,
    ) -> Result<(), StepError> {
        let is_covered = kept_until.is_some_and(|until| stated_end < until);
        let decision = self.may_start_long_step(hold, request, is_covered, now);
        self.record_step(hold, decision, stated_end, now)?;

        self.work_mut().mark_long_step(stated_end);
        Ok(())
    }

    fn may_start_long_step(
        &self,
        hold: usize,
        request: StepRequest,
        can_cover: bool,
        now: Instant,
    ) -> Result<(), StepError> {
        step::may_work(self.step_conditions(hold, request, now))?;

        // Otherwise a loop of long steps would evade the renewal limit.
        if !can_cover || self.is_past_renew_limit(now) {
            return Err(StepError::Expiring);
        }

        Ok(())
    }

    fn step_conditions(&self, hold: usize, request: StepRequest, now: Instant) -> Conditions {
        let end = self.end_of(hold, now);
        let loss = if let Some(End::Lost(reason)) = end { Some(reason) } else { None };

        let work = self.work(hold);
        let must_stop = work.step_down_reason(now).is_some() || work.is_left_to_tokens();
        let is_stop_requested = must_stop || end.is_some() || !request.has_token;

        Conditions { loss, is_stop_requested, validity: self.validity(hold, now) }
    }

    fn record_step(
        &mut self,
        hold: usize,
        decision: Result<(), StepError>,
        stated_end: Instant,
        now: Instant,
    ) -> Result<(), StepError> {
        if let Err(error) = decision {
            return Err(self.record_refusal(hold, error, now));
        }

        let validity = self.validity(hold, now);
        self.work_mut().begin_step(stated_end, validity);
        Ok(())
    }

    fn record_refusal(&mut self, hold: usize, error: StepError, now: Instant) -> StepError {
        if hold == self.hold() {
            let validity = self.validity(hold, now);
            self.work_mut().refuse_step(&error, validity);
        }

        error
    }

    /// The TTL that keeps a key until the end of the latest long step. `None` without such a step.
    pub(super) fn long_step_ttl(&self, drift: DriftFactor, now: Instant) -> Option<Ttl> {
        if !self.session.protections.long_step_keys() {
            return None;
        }

        step::ttl_until(self.covered_until?, drift, now)
    }

    /// Whether a long step is live, and its keys outlast the validity. The renewals then go on
    /// despite a renewal limit or a shutdown. That costs others nothing, because the keys stay
    /// anyway. Renewing only until the step's end would let it finish within the stop margin.
    pub(crate) fn step_needs_renewal(&self) -> bool {
        let Some(end) = self.current_work().long_steps_end() else { return false };

        // The keys may stay for longer, because of an earlier step that is done.
        let needed_until = step::covered_until(Duration::ZERO, self.terms.ttl, end);
        self.covered_until.is_some_and(|until| until.min(needed_until) > self.session.valid_until())
    }

    /// Records an abandoned step. The step is still a work token, so its hold has not been released
    /// or handed off.
    pub(super) fn abandon_step(&mut self, longest: Duration, now: Instant) {
        if self.session.protections.step_delay() {
            self.keep_for(longest, now);
        }
    }

    /// Delays the release until this time has passed.
    pub(super) fn keep_for(&mut self, time: Duration, now: Instant) {
        let release_at = step::release_time(self.steps.release_at(), time, now);
        self.steps = Steps::Abandoned { release_at };
    }

    pub(super) fn has_abandoned_step(&self) -> bool {
        self.steps != Steps::Done
    }

    /// Whether the lease only waits for its release, and has expired no earlier than that.
    pub(super) fn has_covered_delay(&self) -> bool {
        let Steps::Delaying { release_at, .. } = self.steps else { return false };
        let has_expired = matches!(
            self.state,
            State::Lost { reason: LostReason::Expired | LostReason::RenewLimit | LostReason::Stalled, .. }
        );
        has_expired && release_at <= self.session.valid_until()
    }

    /// Whether the last hold has ended, and the lease only waits for its release.
    pub(crate) fn is_delaying(&self) -> bool {
        matches!(self.steps, Steps::Delaying { .. })
    }

    /// Whether the keys can outlast the longest TTL, or a long step has prolonged them.
    fn has_long_keys(&self) -> bool {
        let with_delay = self.terms.ttl.get().saturating_add(self.terms.extra_time());
        self.covered_until.is_some() || with_delay > self.terms.max_ttl.get()
    }

    /// Ends the hold but not the lease, if its keys must be released later and not now. Otherwise
    /// returns `Refused`, and the hold ends as usual.
    pub(super) fn delay_release(&mut self, now: Instant) -> Outcome {
        // Nobody has worked under a lease that no caller has received.
        if !self.is_delivered() {
            return Outcome::Refused;
        }

        self.end_work(false, now);

        // Within the minimum hold time, keys are usually left to expire. Long ones would block
        // others for far too long.
        let mut safeguards = Safeguards { is_within_step: false, ..self.safeguards(now) };
        if safeguards.is_within_min_hold && self.has_long_keys() {
            self.keep_for(self.kept_until.saturating_since(now), now);
            safeguards.is_within_min_hold = false;
        }

        let Some(release_at) = self.steps.release_at().filter(|&at| now < at) else {
            return Outcome::Refused;
        };

        // Keys that are left to expire stay for the validity, which has covered the step.
        if !may_release(self.ending, safeguards) {
            return Outcome::Refused;
        }

        // A lost hold keeps its state, so that its holder still learns of the loss.
        self.expire(now);
        if self.state == State::Held {
            self.steps = Steps::Delaying { release_at, valid_until: self.session.valid_until() };
            self.report(self.hold(), Report::EndHeartbeats, now);
        }

        Outcome::Delayed(release_at)
    }
}
