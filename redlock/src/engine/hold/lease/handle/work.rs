//! Tells the machine about the work of a hold, and waits for its decisions about that work.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;

use super::HoldHandle;
use crate::engine::hold::schedule::Entry;
use crate::id::Instant;
use crate::protocol::safety::lease::{Event, LeaseMachine, Outcome};
use crate::protocol::safety::stop::{Check, Cutoff, Grace, Heartbeats, WorkEvent, WorkState};
use crate::protocol::{LostReason, StopReason};
use crate::telemetry::log;

impl HoldHandle {
    /// Reads the state of the work. A forked child finds nothing in it.
    pub(crate) fn work<T>(&self, read: impl Fn(&WorkState, Instant) -> T) -> T {
        let result = self.lease.inspect_unless_forked(|machine, now| read(machine.work(self.number), now));
        result.unwrap_or_else(|| read(&WorkState::NEW, self.lease.now()))
    }

    /// Passes an event of the work to the machine, and wakes the watchers if it can end their wait.
    pub(crate) fn report(&self, event: WorkEvent) {
        self.handle(Event::Work { hold: self.number, event });

        let can_end_wait = match event {
            WorkEvent::Leads | WorkEvent::CleanUp(_) | WorkEvent::Told { .. } => false,
            // These are frequent, and matter only once the work is asked to stop.
            WorkEvent::Heartbeat | WorkEvent::StepEnded(_) | WorkEvent::InnerStepEnded(_) => {
                self.stop_request().is_some()
            }
            _ => true,
        };
        if can_end_wait && !self.lease.is_forked() {
            self.lease.notify_watchers();
        }
    }

    fn check_stop_request(&self) -> Check<StopReason> {
        let check = self.lease.inspect_unless_forked(|machine, now| machine.stop_request(self.number, now));
        check.unwrap_or(Check::Done(StopReason::Lost(LostReason::Forked)))
    }

    /// Why the work is asked to stop, if it is.
    pub(crate) fn stop_request(&self) -> Option<StopReason> {
        let Check::Done(reason) = self.check_stop_request() else { return None };
        Some(reason)
    }

    /// Completes when the work is asked to stop.
    pub(crate) fn stop_requested(&self) -> BoxFuture<'_, StopReason> {
        Box::pin(async move {
            let reason = self.lease.until(|| self.check_stop_request()).await;
            if matches!(reason, StopReason::Lost(_)) {
                // End the lease and log its loss, before the program can exit because of it.
                self.lost().await;
            }
            reason
        })
    }

    /// Completes when the work must be cancelled. Only the owner of the guard may await this, and
    /// it must then drop the work without polling it again.
    pub(crate) fn cutoff(&self) -> BoxFuture<'_, Cutoff> {
        Box::pin(async move {
            let cutoff = self.lease.until(|| self.supervise()).await;
            if self.work(|work, _| work.is_leader()) {
                self.count_interruption();
            }

            if matches!(cutoff, Cutoff::Fault(_)) && self.state().held().is_err() {
                log::flush_within(log::SHORT_WAIT);
            }
            cutoff
        })
    }

    fn supervise(&self) -> Check<Cutoff> {
        match self.handle(Event::Supervise) {
            Outcome::Supervised(check) => check,
            _ => Check::Done(Cutoff::Fault(LostReason::Forked)),
        }
    }

    /// Completes when the leader's grace has passed.
    pub(crate) async fn grace_passed(&self) {
        let check = |machine: &LeaseMachine, now| match machine.grace_end(now) {
            Some((_, end)) if now >= end => Check::Done(()),
            Some((_, end)) => Check::RepeatAt(end),
            // A stall begins the grace too.
            None => {
                Check::RepeatAt(machine.work(self.number).heartbeats(now).due().unwrap_or(Instant::NEVER))
            }
        };
        self.lease.until(|| self.lease.inspect(check)).await;
    }

    /// Completes once the state of the heartbeats satisfies `condition`.
    pub(crate) async fn until_heartbeats(&self, condition: impl Fn(Heartbeats) -> bool) {
        let check = || {
            let heartbeats = self.work(WorkState::heartbeats);
            if condition(heartbeats) {
                return Check::Done(());
            }

            Check::RepeatAt(heartbeats.due().unwrap_or(Instant::NEVER))
        };
        self.lease.until(check).await;
    }

    /// Whether the hold is being left to expire because of its work, so that not even an explicit
    /// extension may prolong it.
    pub(super) fn is_left_to_expire(&self) -> bool {
        let is_frozen = self.lease.renewal.get().is_some_and(Entry::is_frozen);
        self.lease.inspect(|machine, now| match machine.outlasted_grace(now) {
            Some(Grace::Chosen(_)) => true,
            // The default grace leaves the limit to the timeout of a shutdown.
            Some(Grace::Default) if is_frozen => true,
            Some(Grace::Default) | None => machine.is_stalled(now),
        })
    }

    pub(crate) fn stop_margin(&self) -> Duration {
        self.lease
            .inspect_unless_forked(|machine, now| machine.validity(self.number, now).stop_margin)
            .unwrap_or_default()
    }

    /// Counts the work in the report of a shutdown, if that has just interrupted it.
    pub(crate) fn count_interruption(&self) {
        if self.handle(Event::CountInterruption { hold: self.number }) == Outcome::Done {
            self.lease.driver.interrupted.fetch_add(1, Ordering::SeqCst);
        }
    }
}
