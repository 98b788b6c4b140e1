//! Remembers how the latest renewal of a lease went, to pace the next one and to explain it.

use std::time::Duration;

use super::Lease;
use crate::engine::fleet::report::{NodeReport, Nodes};
use crate::id::Instant;
use crate::protocol::renewal_pace::retry_pause;
use crate::protocol::safety::lease::LeaseMachine;
use crate::telemetry::{LockEvent, events};

#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// The replies to the last extension, if it has failed.
    failure: Option<Vec<NodeReport>>,
    /// Whether the latest successful renewal took longer than the node timeout.
    was_slow: bool,
    /// Whether the failure was logged, in which case the recovery is logged too.
    has_warned: bool,
    /// Set while the scheduler only waits for the expiry, because it has found that renewals have
    /// stopped.
    is_parked: bool,
}

impl Renewals {
    pub(super) fn failure(&self) -> Option<Vec<NodeReport>> {
        self.failure.clone()
    }

    /// Clears an earlier failure, and returns whether that was logged.
    pub(super) fn on_success(&mut self, was_slow: bool) -> bool {
        self.failure = None;
        self.was_slow = was_slow;
        std::mem::take(&mut self.has_warned)
    }

    /// Returns whether the extension before this one succeeded.
    pub(super) fn on_failure(&mut self, nodes: &[NodeReport]) -> bool {
        self.failure.replace(nodes.to_vec()).is_none()
    }

    /// Returns true once if an event has lifted the limit of a parked lease, as a new hold does.
    #[inline]
    pub(super) fn resume_if_allowed(&mut self, machine: &LeaseMachine, now: Instant) -> bool {
        if !self.is_parked {
            return false;
        }

        self.is_parked = !machine.may_renew(now);
        !self.is_parked
    }

    /// Logs a recovery, and wakes the tasks that watch the validity.
    pub(super) fn announce_success(lease: &Lease, has_warned: bool) {
        if has_warned {
            events::lock_healthy(&lease.name);
        }
        lease.notify_watchers();
    }

    /// Logs that the lease has become suspect, and wakes the tasks that watch its state.
    pub(super) fn announce_failure(lease: &Lease, nodes: &[NodeReport]) {
        let remaining = lease.inspect(|machine, now| machine.session().valid_until().saturating_since(now));

        if lease.may_log(LockEvent::RenewalFails) {
            lease.inner().renewals.has_warned = true;
            events::lock_suspect(&lease.name, remaining, Nodes(nodes));
        }
        lease.notify_watchers();
    }
}

/// Returns whether renewals have stopped. If so, the event that allows them again tells the
/// scheduler.
pub(in crate::engine::hold) fn park_if_stopped(lease: &Lease) -> bool {
    let mut inner = lease.inner();
    let has_stopped = !inner.machine.may_renew(lease.now());
    inner.renewals.is_parked = has_stopped;
    has_stopped
}

/// The node timeout of a renewal. It is longer after a failure, because the nodes may just be slow,
/// for example under load from other clients. It stays so while they are, or every other round
/// would be wasted. Some stores need several round trips for one request, so one retry pause is
/// added for each round trip.
pub(super) fn renewal_timeout(lease: &Lease) -> Duration {
    let inner = lease.inner();
    if inner.renewals.failure.is_none() && !inner.renewals.was_slow {
        return lease.node_timeout;
    }
    let pause = retry_pause(inner.machine.ttl().get());
    drop(inner);

    let max_round_trips =
        lease.driver.nodes().iter().map(|node| node.abilities().round_trips).max().unwrap_or(1);
    lease.node_timeout.saturating_add(pause.saturating_mul(max_round_trips))
}
