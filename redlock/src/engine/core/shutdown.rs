//! Shuts a client down: first only running steps may acquire, and then nobody.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Notify;

use super::ClientState;
use crate::engine::deadline::before;
use crate::engine::hold::open_tickets::OpenTickets;
use crate::id::Instant;
use crate::protocol::safety::stop::Drain;
use crate::telemetry::log;

/// How far a client has got with closing.
#[derive(Default)]
pub(super) struct Closing {
    /// Whether acquiring has stopped, at least outside of steps.
    is_closed: AtomicBool,
    is_closed_for_steps: AtomicBool,
    /// Wakes the waiting acquisitions when one of those flags is set.
    changed: Notify,
    /// Counts the shutdowns in progress. Each holds a clone of this `Arc` while it waits.
    drains: Arc<()>,
}

impl ClientState {
    /// Stops leaders, and all acquisitions outside of steps. Then waits until all guards are
    /// dropped, all releases are settled and all period records are copied, for `timeout` at most.
    /// Returns whether that was enough time.
    ///
    /// `group` has all clients that shut down together. A step of one may need a lock of another.
    pub(crate) fn drain<'a>(&'a self, timeout: Duration, group: &'a [&'a Self]) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let _draining = Arc::clone(&self.closing.drains);
            let env = &*self.driver.env;
            let drain = Drain::new(env.now(), timeout);

            self.begin_drain(drain, group);
            before(env, Some(drain.deadline), Self::all_idle(group)).await;
            self.stop_steps_from_acquiring();

            // Wait for renewals to end first, and then for releases. This cannot miss a lease,
            // because a guard begins its release before it leaves the renewal schedule.
            let drained = async {
                self.renewal.emptied().await;
                self.driver.all_settled().await;
                self.driver.strays.checked().await;
                self.driver.close_idle_sessions().await;
                self.refills.finished().await;
            };
            let is_drained = before(env, Some(drain.deadline), drained).await.is_some();
            log::flush();
            is_drained
        })
    }

    /// Withdraws all waiters, and releases every lease that has not been delivered to a caller.
    /// Callers in a step then begin again.
    fn begin_drain(&self, drain: Drain, group: &[&Self]) {
        // Do this before closing. Callers can then tell why the locks were closed, and the next lease
        // of a step is not taken for one from before the shutdown.
        self.driver.open_steps.begin_shutdown(group.iter().map(|one| Arc::downgrade(&one.driver.open_steps)));
        let earlier_leases = self.open_leases.begin_drain(drain);
        self.closing.is_closed.store(true, Ordering::SeqCst);
        self.announce_closing();

        // The leases come first, because they show which tickets belong to holders.
        earlier_leases.drain(drain);
        self.open_tickets.shut_down();
        self.local_queues.shut_down();
    }

    fn stop_steps_from_acquiring(&self) {
        self.close();
        self.announce_closing();

        self.open_leases.close();
        self.step_tickets.shut_down();
        self.local_queues.shut_down();
    }

    /// Completes when none of the clients holds a lock.
    async fn all_idle(group: &[&Self]) {
        while let Some(busy) = group.iter().find(|client| !client.renewal.is_empty()) {
            busy.renewal.emptied().await;
        }
    }

    /// Whether [`drain`](Self::drain) was ever called. Replacing the default `Locks` closes it without
    /// a shutdown, so that its leaders continue.
    pub(crate) fn is_shut_down(&self) -> bool {
        self.driver.open_steps.is_shut_down()
    }

    /// Whether a call to [`drain`](Self::drain) is in progress.
    pub(crate) fn is_draining(&self) -> bool {
        Arc::strong_count(&self.closing.drains) > 1
    }

    /// During a shutdown, the time until which the current caller may acquire, if it is in a step.
    /// `under_run` is the latest stated end of the steps of the `run`s that are polling it.
    pub(crate) fn step_may_acquire_until(&self, under_run: Option<Instant>) -> Option<Instant> {
        if !self.is_shut_down() || !self.driver.protections.step_acquires() {
            return None;
        }
        let end = self.driver.open_steps.end_in_shutdown(|step| step.admits.acquisitions()).max(under_run)?;

        // The future of the shutdown may be dropped, and then it never closes the client for steps.
        Some(self.open_leases.drain().map_or(end, |drain| end.min(drain.deadline)))
    }

    /// Makes all acquisitions fail at their next action. This wakes nobody, so it may run under a
    /// mutex. Call [`announce_closing`](Self::announce_closing) afterwards.
    pub(crate) fn close(&self) {
        self.closing.is_closed_for_steps.store(true, Ordering::SeqCst);
        self.closing.is_closed.store(true, Ordering::SeqCst);
    }

    /// Wakes the waiting acquisitions, so that they find the client closed.
    pub(crate) fn announce_closing(&self) {
        self.closing.changed.notify_waiters();
    }

    /// Whether acquiring has stopped, at least outside of steps.
    pub(crate) fn is_closed(&self) -> bool {
        self.closing.is_closed.load(Ordering::SeqCst)
    }

    /// Completes once the client [is closed](Self::is_closed).
    pub(crate) async fn closed(&self) {
        self.access(None).ended().await;
    }

    /// `step_end` is the result of [`step_may_acquire_until`](Self::step_may_acquire_until).
    pub(crate) fn access(&self, step_end: Option<Instant>) -> Access<'_> {
        Access { client: self, step_end }
    }
}

/// One caller's permission to acquire.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    pub(crate) client: &'a ClientState,
    step_end: Option<Instant>,
}

impl<'a> Access<'a> {
    pub(crate) fn has_ended(self) -> bool {
        let Some(step_end) = self.step_end else { return self.client.is_closed() };

        let is_closed = self.client.closing.is_closed_for_steps.load(Ordering::SeqCst);
        is_closed || self.client.driver.env.now() >= step_end
    }

    pub(crate) async fn ended(self) {
        loop {
            // Subscribe before checking, so that a close in between is not missed.
            let changed = self.client.closing.changed.notified();
            if self.has_ended() {
                return;
            }

            before(&*self.client.driver.env, self.step_end, changed).await;
        }
    }

    /// The tickets that are withdrawn when this permission ends.
    pub(crate) fn tickets(self) -> &'a Arc<OpenTickets> {
        if self.step_end.is_some() { &self.client.step_tickets } else { &self.client.open_tickets }
    }
}
