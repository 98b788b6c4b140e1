//! Owns a lease in this process, from the grant of the nodes to the release. Several holders may have it in
//! turn.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::core::Core;
use crate::engine::error::{ReleaseError, release_end};
use crate::engine::lease::{HandoverResult, Hold, Lease, ReleaseResult};
use crate::engine::queue::{LockKind, QueueKey};
use crate::engine::renewal::RenewalTicket;
use crate::engine::report::Nodes;
use crate::engine::undelivered::UndeliveredLease;
use crate::engine::wait_queue::Enqueued;
use crate::env::{Env, jitter};
use crate::id::Instant;
use crate::protocol::LostReason;
use crate::telemetry::events;

/// Dropping it releases the lease in the background.
pub(crate) struct LeaseGuard {
    core: Arc<Core>,
    lease: Arc<Lease>,
    /// The queue that the lease was acquired for. It can be handed over only there.
    key: QueueKey,
    /// Its ticket in the renewal schedule.
    renewal: RenewalTicket,
    /// Set until a caller has received the lease.
    undelivered: Option<UndeliveredLease>,
    /// The holder's place in the wait queue. It is left behind the release.
    enqueued: Option<Enqueued>,
    /// Whether dropping it must still start the release. An explicit release clears this.
    armed: bool,
    /// Whether other processes get their turn before the waiters here ask the nodes.
    yields: bool,
}

impl LeaseGuard {
    /// Takes over a lease that the nodes have granted. It is renewed from now on, and those who wait in this
    /// process for `key` know about it.
    pub(crate) fn new(
        core: Arc<Core>,
        granted: UndeliveredLease,
        key: &QueueKey,
        enqueued: Option<Enqueued>,
    ) -> Self {
        let lease = Arc::clone(&granted.lease);
        let renewal = core.renewal.add(&lease);
        granted.set_renewal(renewal);
        // Check after adding it to the schedule. If the clock is found wrong later, `lose_all` finds the
        // lease there.
        lease.lose_if_clock_moved();
        // A writer must wait for readers on the nodes, where its ticket holds back new ones.
        if key.kind != LockKind::Shared {
            core.queue.held(&lease);
        }
        Self {
            core,
            lease,
            key: key.clone(),
            renewal,
            undelivered: Some(granted),
            enqueued,
            armed: true,
            yields: false,
        }
    }

    /// Takes an offered lease for an acquisition. Returns `false` after a shutdown.
    pub(crate) fn claim(&mut self) -> bool {
        self.undelivered = self.core.undelivered.register(&self.lease, Some(self.renewal));
        self.undelivered.is_some()
    }

    /// Leaves the lease to its caller. Returns `false` if a shutdown has released it.
    pub(crate) fn deliver(&mut self) -> bool {
        self.lease.restart_least_time();
        self.undelivered.take().is_none_or(UndeliveredLease::deliver)
    }

    pub(crate) fn key(&self) -> &QueueKey {
        &self.key
    }

    pub(crate) fn lease(&self) -> &Arc<Lease> {
        &self.lease
    }

    /// Ends `hold` and offers the lease to the next waiter in this process. Returns the guard, to be
    /// released, if nobody waits or if it must not be handed over.
    pub(crate) fn hand_over(mut self: Box<Self>, hold: &Hold) -> Result<(), Box<Self>> {
        let core = Arc::clone(&self.core);
        if self.undelivered.is_some()
            || core.driver.was_left_by_fork()
            || core.is_closed()
            || !core.queue.is_waited_for(&self.key)
        {
            return Err(self);
        }
        match self.lease.pass_on(hold) {
            HandoverResult::Passed => core.queue.offer(self),
            HandoverResult::Bound => {
                self.yields = true;
                Err(self)
            }
            HandoverResult::Never => Err(self),
        }
    }

    /// Releases on every node, and returns once a majority has confirmed. Can be called again until that
    /// succeeds.
    pub(crate) async fn release(&mut self) -> Result<(), ReleaseError> {
        if self.core.driver.was_left_by_fork() {
            let name = self.lease.name.clone();
            return Err(ReleaseError::NotHeld { name, reason: Some(LostReason::Forked) });
        }
        let again = !std::mem::replace(&mut self.armed, false);
        let lost = if again { None } else { self.lease.end() };
        let name = self.lease.name.clone();
        let release = (!self.lease.is_kept()).then(|| self.lease.release());
        self.enqueued = None;
        self.stop_renewal();
        let Some(release) = release else {
            return lost.map_or(Ok(()), |reason| Err(ReleaseError::NotHeld { name, reason: Some(reason) }));
        };
        let result = match (lost, release.await) {
            (Some(reason), _) => Err(ReleaseError::NotHeld { name, reason: Some(reason) }),
            (None, ReleaseResult::Released) => Ok(()),
            // Requests of an earlier call have released it meanwhile.
            (None, ReleaseResult::NotHeld) if again => Ok(()),
            (None, ReleaseResult::NotHeld) => {
                events::lock_not_held(&name, LostReason::Missing);
                Err(ReleaseError::NotHeld { name, reason: None })
            }
            (None, ReleaseResult::Unconfirmed(nodes)) => {
                events::release_unconfirmed(&name, Nodes(&nodes));
                Err(ReleaseError::Unconfirmed { name, nodes })
            }
        };
        self.core.driver.meters.released(release_end(&result));
        result
    }

    /// Call it after the release has begun, so that a shutdown always finds one of the two.
    fn stop_renewal(&self) {
        self.core.renewal.remove(self.renewal);
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        // After a fork the lease belongs to the parent.
        if self.core.driver.was_left_by_fork() {
            return;
        }
        let env = &*self.core.driver.env;
        // Otherwise an explicit release was made, to its end or not.
        if self.armed {
            self.lease.end();
            match self.undelivered.take() {
                Some(undelivered) => drop(undelivered),
                None if self.lease.is_kept() => {}
                None => self.lease.release_in_background(),
            }
            self.enqueued = None;
            self.stop_renewal();
        }
        // Whoever is woken by it asks the nodes behind the release.
        self.core.queue.released(
            &self.key,
            &self.lease,
            self.yields.then(|| turn_of_others(env, self.lease.took())),
            env,
        );
    }
}

/// Until when the waiters of this process must not ask the nodes. Others need this time to hear of the
/// release, to look, and to ask. `took` is about one round trip.
fn turn_of_others(env: &dyn Env, took: Duration) -> Instant {
    const SHORTEST: Duration = Duration::from_millis(1);
    const LONGEST_TRIP: Duration = Duration::from_millis(25);
    let more = Duration::from_nanos(jitter(env) % 1_000_000);
    env.now().saturating_add(SHORTEST + more + 2 * took.min(LONGEST_TRIP))
}

impl fmt::Debug for LeaseGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseGuard").field("lease", &self.lease).finish_non_exhaustive()
    }
}
