//! The order among waiting candidates.

use super::{Election, Term};
use crate::Lock;
use crate::api::supervision::{StepDown, Verdict};
use crate::telemetry::events;

impl Election {
    /// Gives this candidate precedence over all waiting candidates with a lower priority. Ties are
    /// served in order of arrival. Every `u64` is valid, so a build number or a timestamp works.
    /// The default is 0.
    ///
    /// With the program's version as the priority, a rollout changes the leader once, provided that
    /// the first new replica campaigns before the leader stops:
    ///
    /// ```
    /// # fn example(locks: redlock::Locks) {
    /// let (major, minor, patch) = (2, 14, 3);
    /// let election = locks.election("scheduler").priority(major * 1_000_000 + minor * 1_000 + patch);
    /// # }
    /// ```
    ///
    /// A priority only orders the [wait queue](crate::LocksBuilder::wait_queue). It never deposes a
    /// leader, and [`try_campaign`](Election::try_campaign) ignores it. A leader that resigns
    /// pauses before its next campaign, so that the next candidate gets its turn.
    ///
    /// **A leader that has failed goes behind the waiting candidates,** so that a healthy one gets
    /// its turn. It campaigns with priority 0 after a term that was lost, at risk, revoked or
    /// stalled. The same applies if the work panics, returns an error or `Break`, or drops its
    /// leadership. A leader keeps or regains its priority if it calls
    /// [`resign`](super::Leadership::resign), returns `Ok` or `Continue`, or steps down by
    /// [`set_eligible(false)`](Election::set_eligible). Clones of an `Election` share the demotion,
    /// but a new `Election` starts with its full priority. So after a failure, campaign again with
    /// the same `Election` instead of exiting.
    ///
    /// A priority has no effect without the wait queue: on nodes other than Redis and memory, with
    /// `waitQueue = false`, or with a limit on [retries](crate::LocksBuilder::retries). This call
    /// then logs the warning "setting has no effect".
    pub fn priority(mut self, priority: u64) -> Self {
        self.lock = self.lock.priority(priority);
        if let Some(ignored) = self.lock.ignored_priority() {
            events::setting_ignored("priority", &ignored.reason, ignored.advice);
        }
        self
    }

    /// Explains why this candidate's [priority](Election::priority) has no effect, and what to do
    /// about it. Returns `None` if the priority does take effect, or is 0. This does not contact
    /// any node.
    pub fn why_priority_is_ignored(&self) -> Option<String> {
        self.lock.ignored_priority().map(|ignored| format!("{}; {}", ignored.reason, ignored.advice))
    }

    /// The lock, with the priority for the next campaign.
    pub(super) fn ranked_lock(&self) -> Lock {
        let lock = self.lock.clone();
        if self.shared.is_demoted() { lock.priority(0) } else { lock }
    }
}

/// Whether the leader was healthy, and has either handed over or stepped down on request. Only
/// such a candidate keeps its priority.
pub(super) fn has_ended_well(term: &Term, is_handover: bool) -> bool {
    if !term.is_valid() || std::thread::panicking() {
        return false;
    }

    let is_handover = is_handover && !term.is_interrupted();
    term.work(|work, now| {
        let is_voluntary = is_handover && work.verdict() == Some(Verdict::Voluntary);
        !work.has_stalled(now) && (is_voluntary || work.step_down() >= Some(StepDown::Ineligible))
    })
}
