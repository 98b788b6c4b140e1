//! Follows a release until every node is settled: paces its retries, lets a shutdown wait for it,
//! and explains one that is not confirmed. The session decides which nodes still need a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::Lease;
use crate::engine::deadline::before;
use crate::engine::fleet::report::{NodeVote, Nodes};
use crate::engine::hold::error::ReleaseError;
use crate::id::Instant;
use crate::node::{Refusal, RefusalReason};
use crate::protocol::safety::lease::{Event, LeaseMachine};
use crate::protocol::safety::session::ReleaseState;
use crate::protocol::safety::stop::Check;
use crate::protocol::{Backoff, RoundFailure, Vote};
use crate::telemetry::{LockEvent, events};

/// The first pause before a failed release is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How many retries use exponential backoff. Later retries happen on a tick that all leases share.
const EARLY_RETRIES: u32 = 4;
/// Later retries happen at multiples of this interval. The many releases left by an outage then
/// share a timer, and are sent together.
const RETRY_TICK: Duration = Duration::from_millis(500);
/// A shorter tick, used while a node may be reconnecting, because not every store reports its
/// reconnects.
const RECONNECT_TICK: Duration = Duration::from_millis(100);

/// Who waits for the end of a release.
#[derive(Debug, Default)]
pub(super) struct ReleaseWatch {
    /// Whether a shutdown has stopped waiting for it.
    allows_shutdown: AtomicBool,
    /// Whether a caller waits until every node has replied.
    is_watched_to_end: AtomicBool,
}

impl ReleaseWatch {
    /// No node has the key, and no late request can create it again.
    pub(super) fn on_settled(lease: &Lease) {
        lease.driver.meters.settled();
        allow_shutdown(lease);
        Self::wake_caller(lease);
    }

    /// A node may still have the key, and no reply is expected.
    pub(super) fn on_stalled(lease: &Arc<Lease>) {
        lease.env().spawn(Box::pin(retry_release(Arc::clone(lease))));
        Self::wake_caller(lease);
    }

    fn wake_caller(lease: &Lease) {
        if lease.release_watch.is_watched_to_end.load(Ordering::SeqCst) {
            lease.notify_watchers();
        }
    }
}

/// Waits until the nodes beyond the quorum have replied too, if a missed release would leave a
/// stray key there. The program may exit right afterwards.
pub(super) async fn await_other_nodes(lease: &Lease) {
    lease.release_watch.is_watched_to_end.store(true, Ordering::SeqCst);
    let give_up_at = lease.now().saturating_add(lease.node_timeout);

    let check = move |machine: &LeaseMachine, now| {
        let is_in_flight = machine.session().release_state() == ReleaseState::InFlight;
        if is_in_flight && now < give_up_at && machine.may_leave_stray(now) {
            return Check::RepeatAt(give_up_at);
        }
        Check::Done(())
    };
    lease.until(move || lease.inspect(check)).await;
}

/// Logs a release that no quorum has confirmed, and returns the error for it.
///
/// On entry, `votes` only records which requests failed. The other nodes' replies are filled in
/// from the session.
pub(super) fn unconfirmed(lease: &Lease, mut votes: Vec<NodeVote>) -> ReleaseError {
    let inner = lease.inner();
    for (node, vote) in votes.iter_mut().enumerate() {
        match inner.machine.session().release_vote(node) {
            Some(Vote::Granted) => *vote = NodeVote::Granted,
            Some(Vote::Taken | Vote::NotGranted) => {
                *vote = NodeVote::Refused(Refusal::new(RefusalReason::Missing, None));
            }
            Some(Vote::Unknown) | None => {}
        }
    }
    drop(inner);

    let mut nodes = lease.driver.report(votes);
    // Mark the reports as being about a release, so that a grant is printed as "released".
    for node in &mut nodes {
        node.is_release = true;
    }

    if lease.may_log(LockEvent::Unconfirmed) {
        events::release_unconfirmed(&lease.name, Nodes(&nodes));
    }
    ReleaseError::Unconfirmed { name: lease.name.clone(), nodes }
}

/// Repeats failed releases after growing pauses, until every node is settled.
/// A node is settled when the key is gone, and no late request can create it again.
async fn retry_release(lease: Arc<Lease>) {
    let env = &*lease.driver.env;
    let mut backoff = Backoff::new(RETRY_INTERVAL);
    let mut retries = 0_u32;
    let _reported = lease.inspect(LeaseMachine::may_leave_stray).then(|| lease.driver.strays.note_own());

    while lease.inner().machine.session().release_state() != ReleaseState::Settled {
        // Retry as soon as a node reconnects. A restarted server may still have the key, which
        // could block other clients.
        let retry_at = next_retry_at(&lease, retries, &mut backoff);
        before(env, Some(retry_at), lease.driver.disconnected().until_reconnected()).await;

        // A shutdown does not wait for a dead minority. Retry at least once first, because a
        // single slow failure can be enough to make a node look dead.
        if retries > 0 && dead_at(&lease).is_some_and(|at| at <= env.now()) {
            allow_shutdown(&lease);
        }

        lease.handle(Event::RetryReleases);
        retries = retries.saturating_add(1);
    }
}

/// The time of the next retry, given the number of earlier `retries`.
fn next_retry_at(lease: &Lease, retries: u32, backoff: &mut Backoff) -> Instant {
    if retries < EARLY_RETRIES {
        let now = lease.now();
        let pause = backoff.pause(RoundFailure::Unreachable, lease.env().jitter());
        return now.saturating_add(pause);
    }

    let dead_at = dead_at(lease);
    let now = lease.now();
    let may_be_reconnecting = dead_at.is_some_and(|at| now < at);
    let tick = if may_be_reconnecting { RECONNECT_TICK } else { RETRY_TICK };
    lease.now().next_tick(tick)
}

/// The time from which all nodes that may still have the key count as dead. A shutdown need not
/// wait for them after that: they are a minority, so their keys cannot block other clients.
///
/// Returns `None` if one of them is replying, or if too few nodes are replying for a quorum.
fn dead_at(lease: &Lease) -> Option<Instant> {
    let nodes = lease.inspect(|machine, now| machine.session().unsettled_nodes(now));
    lease.driver.dispatcher.dead_at(&nodes)
}

/// Stops a shutdown from waiting for this release. Only the first call has an effect.
fn allow_shutdown(lease: &Lease) {
    let was_allowed = lease.release_watch.allows_shutdown.swap(true, Ordering::SeqCst);
    if !was_allowed {
        lease.driver.uncount_release();
    }
}
