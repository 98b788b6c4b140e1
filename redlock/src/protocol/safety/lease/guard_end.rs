//! Decides what becomes of a lease when its guard is dropped or released.
//!
//! [`LeaseMachine::end_guard`] chooses the first of these that applies:
//!
//! 1. A step or another work token still exists. The tokens keep the lease, and the last one to be
//!    dropped asks again.
//! 2. Requests of the work may be in flight, because a step was abandoned or the work ended within
//!    its stop margin. The lease is released when that time is over. The same goes for the minimum
//!    hold time of a lease with long keys.
//! 3. A caller in this process waits, and the lease allows a [handoff](super::handoff).
//! 4. The release begins now.
//!
//! Each release and each handoff then asks [`may_release`], which may leave the keys to expire
//! instead.

use std::time::Duration;

use super::{End, LeaseMachine, Outcome, State, Steps};
use crate::id::Instant;
use crate::protocol::safety::ending::{Ending, Safeguards, may_release};
use crate::protocol::safety::stop::WorkEvent;
use crate::protocol::work_record::{Circumstances, Verdict};

/// The facts outside of a lease on which the end of its guard depends.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GuardEnd {
    pub(crate) hold: usize,
    /// Whether a work token exists. If none does, the engine must already refuse new ones.
    pub(crate) has_tokens: bool,
    /// Whether a caller in this process waits for the same lock.
    pub(crate) has_waiter: bool,
    /// For a lock in two groups of nodes, the standing of both leases together.
    pub(crate) groups: Option<Standing>,
}

/// What the engine must do with a lease whose guard has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// Keep it for as long as a work token exists.
    KeepForWork,
    /// Keep it until this time, and release it then. The hold has ended.
    ReleaseAt(Instant),
    /// Pass it to the waiter. The hold has ended.
    Offer,
    /// Release it although a caller waits, because it is the turn of other processes.
    Yield,
    /// Release it.
    Release,
}

/// How the renewals of a lease are going.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The validity that is left, if that is no more than the stop margin.
    left_of_margin: Option<Duration>,
    is_in_outage: bool,
    is_renewed: bool,
}

impl Standing {
    /// The standing of a lock that needs both leases.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            left_of_margin: self.left_of_margin.into_iter().chain(other.left_of_margin).min(),
            is_in_outage: self.is_in_outage || other.is_in_outage,
            is_renewed: self.is_renewed && other.is_renewed,
        }
    }
}

impl LeaseMachine {
    /// Decides what becomes of the lease, in the order of this module's list.
    pub(super) fn end_guard(&mut self, end: GuardEnd, now: Instant) -> Disposal {
        if let Some(groups) = end.groups {
            self.share_outage(groups, now);
        }

        if end.has_tokens {
            self.end_work(false, now);
            self.report(end.hold, WorkEvent::LeftToTokens, now);
            return Disposal::KeepForWork;
        }
        if let Some(release_at) = self.delay_release(now) {
            return Disposal::ReleaseAt(release_at);
        }
        if end.has_waiter {
            return self.offer(end.hold, now);
        }

        Disposal::Release
    }

    /// Ends the hold but not the lease, if its keys must be released later and not now. Returns the
    /// time of that release.
    fn delay_release(&mut self, now: Instant) -> Option<Instant> {
        // Nobody has worked under a lease that no caller has received.
        if !self.is_delivered() || self.ends_plainly(now) {
            return None;
        }

        self.end_work(false, now);

        // Within the minimum hold time, keys are usually left to expire. Long ones would block
        // others for far too long.
        let mut safeguards = Safeguards { is_within_step: false, ..self.safeguards(now) };
        if safeguards.is_within_min_hold && self.has_long_keys() {
            self.keep_for(self.kept_until.saturating_since(now), now);
            safeguards.is_within_min_hold = false;
        }

        let release_at = self.steps.release_at().filter(|&at| now < at)?;

        // Keys that are left to expire stay for the validity, which has covered the step.
        if !may_release(self.ending, safeguards) {
            return None;
        }

        // A lost hold keeps its state, so that its holder still learns of the loss.
        self.expire(now);
        if self.state == State::Held {
            self.steps = Steps::Delaying { release_at, valid_until: self.session.valid_until() };
            self.report(self.hold(), WorkEvent::EndHeartbeats, now);
        }

        Some(release_at)
    }

    /// Whether nothing can delay the release, and the work needs no verdict. That is so for most
    /// holds.
    pub(super) fn ends_plainly(&self, now: Instant) -> bool {
        self.work.is_none()
            && !self.has_abandoned_step()
            && self.ending == Ending::Stopped
            && now >= self.kept_until
            && !self.validity(self.hold(), now).is_within_margin()
    }

    /// Records that the work of a valid hold has ended, and judges whether it was forced to. Work
    /// tokens may still exist, so this can happen more than once.
    pub(super) fn end_work(&mut self, has_failed: bool, now: Instant) {
        if self.state != State::Held || self.end_of(self.hold(), now).is_some() {
            return;
        }

        let validity = self.validity(self.hold(), now);
        let is_renewed = self.may_renew(now);
        if validity.is_within_margin() {
            self.end_within_margin(validity.remaining(), is_renewed, now);
        }

        let has_failed = has_failed || self.ending == Ending::CutShort;
        let circumstances = Circumstances { is_renewed, is_in_outage: self.is_in_outage, has_failed };
        let is_forced = self.current_work().is_forced_to_end(validity, circumstances);
        let verdict = if is_forced { Verdict::Forced(self.expiry_reason(now)) } else { Verdict::Voluntary };
        self.work_mut().record.judge(verdict);
    }

    pub(super) fn cut_short(&mut self) {
        // A destructor of the cancelled work may have left the keys to expire.
        if self.ending != Ending::Unfinished {
            self.ending = Ending::CutShort;
        }
    }

    /// Applies the stop margin and an outage of either group of nodes to this lease. Each lease
    /// knows only its own renewals, and the next holder may need only one of the groups.
    fn share_outage(&mut self, groups: Standing, now: Instant) {
        if let Some(left) = groups.left_of_margin {
            self.end_within_margin(left, groups.is_renewed, now);
        }
        if groups.is_in_outage {
            self.cut_short();
        }
    }

    /// Records that the work has ended with no more than its stop margin `left`.
    fn end_within_margin(&mut self, left: Duration, is_renewed: bool, now: Instant) {
        // A release that gets through would take the margin from requests that are in flight.
        if self.session.protections.margin_delay() {
            self.keep_for(left, now);
        }

        // A renewal that hangs has not failed yet, but it is an outage all the same.
        if is_renewed {
            self.cut_short();
        }
    }

    pub(crate) fn standing(&self, hold: usize, now: Instant) -> Standing {
        let end = self.end_of(hold, now);
        let validity = self.validity(hold, now);
        let is_within_margin = end.is_none() && validity.is_within_margin();

        Standing {
            left_of_margin: is_within_margin.then_some(validity.remaining()),
            // After a release or a handoff, a failed renewal concerns the next holder.
            is_in_outage: self.is_in_outage && end != Some(End::Released),
            is_renewed: self.may_renew(now),
        }
    }

    /// Handles an explicit release, whose caller waits for the nodes' replies. Returns `Refused` if
    /// the hold ends but the keys must stay on the nodes.
    pub(super) fn release(&mut self, now: Instant) -> Outcome {
        // Refuse a repeated release if the hold has already ended with its keys left on the nodes.
        let is_repeated = self.state == State::Released;
        if is_repeated && !self.session.is_closing() {
            return Outcome::Refused;
        }

        let may_release_keys = self.end_hold(now);
        if !may_release_keys {
            return Outcome::Refused;
        }

        self.session.release(now);
        if is_repeated { Outcome::Repeated } else { Outcome::Done }
    }

    /// Ends the hold, and releases its keys in the background unless they must stay.
    pub(super) fn drop_guard(&mut self, now: Instant) {
        if self.state == State::Released {
            return;
        }

        let may_release_keys = self.end_hold(now);
        if may_release_keys {
            self.session.close();
        }
    }

    /// Ends the current hold. Returns whether the keys may be released.
    fn end_hold(&mut self, now: Instant) -> bool {
        // A hold that has outlived its validity ends as lost, even if no timer has noticed that
        // yet.
        self.expire(now);

        let may_release_keys = self.may_release(self.ending, now);

        // A lost lease keeps its state, so that `end_of` still reports the loss.
        if !matches!(self.state, State::Lost { .. }) {
            self.state = State::Released;
        }

        may_release_keys
    }

    /// Whether the keys may go if the hold ends in this way now.
    pub(super) fn may_release(&self, ending: Ending, now: Instant) -> bool {
        let ending = if self.is_delivered() { ending } else { Ending::Undelivered };
        may_release(ending, self.safeguards(now))
    }

    fn safeguards(&self, now: Instant) -> Safeguards {
        // An outage that begins after the hold has ended did not cut its work short.
        let has_holder = !self.is_delaying();

        Safeguards {
            has_takeover_delay: !self.terms.takeover_delay.is_zero(),
            is_within_min_hold: now < self.kept_until && self.session.protections.at_least(),
            is_within_step: self.steps.release_at().is_some_and(|at| now < at),
            is_in_outage: self.is_in_outage && has_holder,
        }
    }
}
