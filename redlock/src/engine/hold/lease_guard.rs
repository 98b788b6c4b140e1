//! Owns a lease in this process, from the grant of the nodes to the release. Several holders may have it in
//! turn.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::core::Core;
use crate::engine::hold::error::ReleaseError;
use crate::engine::hold::lease::{Hold, Lease};
use crate::engine::hold::line::{LineKey, LockKind};
use crate::engine::hold::open_leases::OpenLease;
use crate::engine::hold::renewal::RenewalTicket;
use crate::engine::hold::wait_queue::Enqueued;
use crate::env::Env;
use crate::id::Instant;
use crate::protocol::LostReason;
use crate::protocol::safety::lease::{Event, Outcome};

/// Dropping it releases the lease in the background.
pub(crate) struct LeaseGuard {
    core: Arc<Core>,
    open: OpenLease,
    /// The queue that the lease was acquired for. It can be handed over only there.
    pub(crate) key: LineKey,
    /// `None` once the release has begun.
    renewal: Option<RenewalTicket>,
    /// The holder's place in the wait queue.
    enqueued: Option<Enqueued>,
    /// Whether other processes get their turn before the waiters here ask the nodes.
    yields: bool,
}

impl LeaseGuard {
    /// Takes over a lease that the nodes have granted. Starts its renewal, and tells the local queue.
    pub(crate) fn new(core: Arc<Core>, open: OpenLease, key: &LineKey, enqueued: Option<Enqueued>) -> Self {
        let lease = &open.lease;
        let renewal = core.renewal.add(lease);
        open.set_renewal(renewal);
        // If all leases are given up after this check, `lose_all` finds the lease in the schedule.
        if let Some(reason) = lease.voided() {
            lease.step(Event::Lose(reason));
        }
        // A writer must wait for readers on the nodes, where its ticket holds back new ones.
        if key.kind != LockKind::Shared {
            core.lines.held(lease);
        }
        Self { core, open, key: key.clone(), renewal: Some(renewal), enqueued, yields: false }
    }

    pub(crate) fn lease(&self) -> &Arc<Lease> {
        &self.open.lease
    }

    /// Ends `hold` and offers the lease to the next waiter in this process. Returns the guard, to be
    /// released, if nobody waits or if it must not be handed over.
    pub(crate) fn hand_over(mut self: Box<Self>, hold: &Hold) -> Result<(), Box<Self>> {
        let core = Arc::clone(&self.core);
        if core.driver.was_left_by_fork() || core.is_closed() || !core.lines.is_waited_for(&self.key) {
            return Err(self);
        }
        match hold.offer() {
            Outcome::Done => core.lines.offer(self),
            refusal => {
                self.yields |= refusal == Outcome::Yield;
                Err(self)
            }
        }
    }

    /// Ends the hold, so that the drop leaves the keys on the nodes.
    pub(crate) fn let_expire(&self) {
        let (lease, driver) = (self.lease(), &self.core.driver);
        if lease.was_left_by_fork() {
            return;
        }
        lease.step(Event::LetExpire);
        // Such a node frees its locks when it is dropped, so it must outlive the last `Locks`.
        if driver.nodes().iter().any(|node| !node.abilities().outlives_holder) {
            let expiry =
                lease.inspect(|machine, now| now.saturating_add(machine.on_nodes(machine.ttl(), now).get()));
            let kept = Arc::clone(driver);
            driver.env.spawn(Box::pin(async move { kept.env.sleep_until(expiry).await }));
        }
    }

    /// Releases on every node, and returns once a majority has confirmed. Can be called again until that
    /// succeeds.
    pub(crate) async fn release(&mut self) -> Result<(), ReleaseError> {
        let lease = &self.open.lease;
        if lease.was_left_by_fork() {
            return Err(ReleaseError::NotHeld { name: lease.name.clone(), reason: Some(LostReason::Forked) });
        }
        self.enqueued.iter().for_each(|enqueued| enqueued.leave_with_release(lease.owner));
        let release = lease.release();
        leave(&self.core, &mut self.enqueued, &mut self.renewal);
        release.await
    }
}

/// Leaves the wait queue and the renewal schedule. Call it after the release has begun: the next waiter must ask
/// behind the release, and a shutdown must find either the renewal or the release.
fn leave(core: &Core, enqueued: &mut Option<Enqueued>, renewal: &mut Option<RenewalTicket>) {
    *enqueued = None;
    if let Some(ticket) = renewal.take() {
        core.renewal.remove(ticket);
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        let lease = &self.open.lease;
        // After a fork the lease belongs to the parent.
        if lease.was_left_by_fork() {
            return;
        }
        self.enqueued.iter().for_each(|enqueued| enqueued.leave_with_release(lease.owner));
        lease.step(Event::Drop);
        leave(&self.core, &mut self.enqueued, &mut self.renewal);
        let env = &*self.core.driver.env;
        let yield_until =
            self.yields.then(|| turn_of_others(env, lease.inspect(|machine, _| machine.took())));
        self.core.lines.released(&self.key, lease, yield_until, env);
    }
}

/// Until when the waiters of this process must not ask the nodes. Others need this time to hear of the
/// release, to look, and to ask. `took` is about one round trip.
fn turn_of_others(env: &dyn Env, took: Duration) -> Instant {
    const SHORTEST: Duration = Duration::from_millis(1);
    const LONGEST_TRIP: Duration = Duration::from_millis(25);
    let more = Duration::from_nanos(env.jitter() % 1_000_000);
    env.now().saturating_add(SHORTEST + more + 2 * took.min(LONGEST_TRIP))
}

impl fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseGuard").field("lease", self.lease()).finish_non_exhaustive()
    }
}
