//! Lets the code that supervises work, such as an election, exchange facts with the lease about
//! that work. Each question goes to the first hold, because a leader has only one.

use std::time::Duration;

use crate::api::guard::Held;
use crate::id::Instant;
use crate::protocol::safety::lease::{Event, LeaseMachine};
pub(crate) use crate::protocol::safety::stop::{Cutoff, Grace, Heartbeats, StepDown, WorkEvent, WorkState};
pub(crate) use crate::protocol::work_record::Verdict;

impl Held {
    /// Passes an event of the work to each hold.
    pub(crate) fn report(&self, event: WorkEvent) {
        for hold in &self.holds {
            hold.report(event);
        }
    }

    /// Reads the state of the work, with the current time.
    pub(crate) fn work<T>(&self, read: impl Fn(&WorkState, Instant) -> T) -> T {
        self.holds[0].work(read)
    }

    /// Whether this is a forked child, which must not take any mutex that the parent's threads use.
    pub(crate) fn is_forked(&self) -> bool {
        self.first_lease().is_forked()
    }

    pub(crate) fn stop_margin(&self) -> Duration {
        self.holds[0].stop_margin()
    }

    /// Whether the holder has said that its work was interrupted, or may still take effect.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.first_lease().inspect(|machine, _| machine.is_interrupted())
    }

    /// The grace and its end, once the leader must step down.
    pub(crate) fn grace_end(&self) -> Option<(Grace, Instant)> {
        self.first_lease().inspect(LeaseMachine::grace_end)
    }

    /// As [`stop_requested`](Held::stop_requested), but without giving the work time to clean up.
    pub(crate) async fn must_stop(&self) {
        self.holds[0].stop_requested().await;
    }

    /// Completes once the state of the heartbeats satisfies `condition`.
    pub(crate) async fn until_heartbeats(&self, condition: impl Fn(Heartbeats) -> bool) {
        self.holds[0].until_heartbeats(condition).await;
    }

    /// Stops the renewals once the grace has passed, and then calls `report`. The lock is not
    /// released, because its work is still running. This spawns a task, which ends with the hold.
    pub(crate) fn stall_after_grace(&self, report: impl FnOnce() + Send + 'static) {
        let hold = self.holds[0].clone();
        self.first_lease().env().spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = hold.lost() => return,
                () = hold.grace_passed() => {}
            }

            hold.lease.handle(Event::Stall);
            report();
        }));
    }
}
