//! A lease: one owner token on the nodes, from the first request until none of them holds anything of it.
//!
//! [`LockSession`] decides. Here its requests go out, replies and time come in, and whoever waits is woken.
//!
//! The holders of this process may have a lease one after the other: each has a [`Hold`] of it, with a fencing token of its own
//! (docs/protocol.md, "Handing over").

mod acquire;
mod extend;
mod hold;
mod holder;
mod least_time;
mod release;
mod requests;
mod state;
mod subscription;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::engine::driver::Driver;
use crate::engine::report::NodeReport;
use crate::engine::wait_queue::QueueEntries;
use crate::id::{Instant, LockName, OwnerToken, Ttl};
use crate::node::LockMode;
use crate::protocol::safety::session::{End, RoundId};
use crate::protocol::{LockSession, LostReason};
use crate::telemetry::events;

pub(crate) use acquire::{Claim, HoldOptions, RoundError, RoundOutcome};
pub(crate) use hold::Hold;
use holder::CurrentHolder;
pub(crate) use holder::HandoverResult;
use least_time::LeastTime;
pub(crate) use release::ReleaseResult;
pub use state::LockState;
use subscription::Subscriber;

/// A loss by expiry is reported this much before the validity ends: a timer never fires early, and the holder must
/// hear of it no later than `valid_until`.
const LEAD: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct Lease {
    driver: Arc<Driver>,
    pub(crate) name: LockName,
    pub(crate) owner: OwnerToken,
    pub(crate) mode: LockMode,
    /// How long a node may take to answer.
    node_timeout: Duration,
    /// How much longer than its validity nodes keep it where it is not released.
    pub(crate) takeover_delay: Duration,
    least_time: Option<LeastTime>,
    /// How long nodes keep its fencing counter beyond its end; `None`: it has no tokens.
    fencing: Option<Duration>,
    /// The deadline of the acquisition.
    give_up_at: Option<Instant>,
    /// [`Driver::own_moves`] when it was asked for.
    own_moves: u64,
    /// The entries of the ticket that its acquire carried.
    queue: Option<Arc<QueueEntries>>,
    inner: Mutex<Inner>,
    /// Signals a change of its state, and a late reply to a failed acquire.
    changed: Notify,
}

/// Nothing of others runs while this is locked: no waker, no node, no subscriber of events.
#[derive(Debug)]
struct Inner {
    session: LockSession,
    subscribers: SmallVec<[Subscriber; 1]>,
    /// Votes up to this round are forgotten: what a client does without that safeguard.
    forgotten: Option<RoundId>,
    holder: CurrentHolder,
    /// The replies to the last extension, if it has failed.
    failed_renewal: Option<Vec<NodeReport>>,
}

impl Lease {
    /// A lease that no node was asked for yet, and the time from which its validity counts.
    fn new(driver: &Arc<Driver>, claim: Claim, options: &HoldOptions) -> (Arc<Self>, Instant) {
        let Claim { name, owner, queue, give_up_at, .. } = claim;
        let own_moves = driver.own_moves();
        let info = options.info.now(&*driver.env);
        let started = driver.env.now();
        let lease = Self {
            driver: Arc::clone(driver),
            name,
            queue,
            owner,
            mode: options.mode,
            node_timeout: options.node_timeout,
            takeover_delay: options.takeover_delay,
            least_time: options.at_least.map(|length| LeastTime::new(length, started)),
            fencing: options.fencing,
            give_up_at,
            own_moves,
            inner: Mutex::new(Inner {
                session: LockSession::new(driver.quorum, driver.protections),
                subscribers: SmallVec::new(),
                forgotten: None,
                holder: CurrentHolder::new(options, info, started),
                failed_renewal: None,
            }),
            changed: Notify::new(),
        };
        (Arc::new(lease), started)
    }

    pub(crate) fn was_left_by_fork(&self) -> bool {
        self.driver.was_left_by_fork()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn now(&self) -> Instant {
        self.driver.env.now()
    }

    /// The TTL on the nodes, for a validity that counts from `ttl`.
    fn on_nodes(&self, ttl: Ttl) -> Ttl {
        Ttl::new(ttl.get().saturating_add(self.takeover_delay).max(self.kept_for())).unwrap_or(ttl)
    }

    /// How long nodes go on keeping others out whatever its holder does.
    fn kept_for(&self) -> Duration {
        self.least_time.as_ref().map_or(Duration::ZERO, |least| least.remaining(self.now()))
    }

    /// Counts the minimum hold time from now. The nodes learn of it with the next extension.
    pub(crate) fn restart_least_time(&self) {
        if let Some(least) = &self.least_time {
            least.restart(self.now());
        }
    }

    /// Whether nodes go on keeping others out when its holder lets go now.
    pub(crate) fn is_kept(&self) -> bool {
        !self.kept_for().is_zero() && self.driver.protections.at_least()
    }

    /// Exact: the clock is read now.
    pub(crate) fn state(&self) -> LockState {
        if self.driver.was_left_by_fork() {
            return LockState::Lost(LostReason::Forked);
        }
        self.state_of(&self.inner())
    }

    fn state_of(&self, inner: &Inner) -> LockState {
        let valid_until = inner.session.valid_until();
        match inner.session.end() {
            Some(End::Lost(reason)) => LockState::Lost(reason),
            Some(End::Released) => LockState::Released,
            None if self.now() >= valid_until => LockState::Lost(inner.holder.expiry_reason(self.now())),
            None if inner.failed_renewal.is_some() => LockState::Suspect { until: valid_until },
            None => LockState::Held,
        }
    }

    /// When it is lost, unless it is renewed before: a moment ahead of the end of its validity.
    pub(crate) fn lost_at(&self) -> Instant {
        self.lost_at_of(&self.inner())
    }

    fn lost_at_of(&self, inner: &Inner) -> Instant {
        let lead = if self.driver.protections.lost_ahead() { LEAD } else { Duration::ZERO };
        inner.session.valid_until().saturating_sub(lead)
    }

    /// Ends it as lost, unless it has ended already; what is left on nodes is released, but not where others are to be kept out
    /// until whoever has it has let go.
    pub(crate) fn lose(self: &Arc<Self>, reason: LostReason) {
        if self.finish(End::Lost(reason)) {
            events::lock_lost(&self.name, reason);
            let is_revoked = reason == LostReason::Revoked && self.driver.protections.revoke_keeps_out();
            if self.takeover_delay.is_zero() && !is_revoked && !self.is_kept() {
                self.release_in_background();
            }
        }
    }

    /// Ends it as lost if our clock was found wrong since it was asked for.
    pub(crate) fn lose_if_clock_moved(self: &Arc<Self>) {
        if self.driver.own_moves() != self.own_moves {
            self.lose(LostReason::ClockMoved);
        }
    }

    /// Ends it as lost if its validity has passed, or is about to.
    pub(crate) fn lose_if_expired(self: &Arc<Self>) -> bool {
        let expired = {
            let inner = self.inner();
            let now = self.now();
            (now >= self.lost_at_of(&inner)).then(|| inner.holder.expiry_reason(now))
        };
        if let Some(reason) = expired {
            self.lose(reason);
        }
        expired.is_some()
    }

    /// Ends it in order; says how it was lost, if it was.
    pub(crate) fn end(self: &Arc<Self>) -> Option<LostReason> {
        self.lose_if_expired();
        if self.finish(End::Released) {
            return None;
        }
        match self.inner().session.end() {
            Some(End::Lost(reason)) => Some(reason),
            Some(End::Released) | None => None,
        }
    }

    fn finish(&self, how: End) -> bool {
        let mut inner = self.inner();
        let is_first = inner.session.finish(how);
        let acquired_at = inner.holder.acquired_at;
        drop(inner);
        if is_first {
            let lost = if let End::Lost(reason) = how { Some(reason) } else { None };
            self.driver.meters.ended(lost, || self.now().saturating_since(acquired_at));
            self.changed.notify_waiters();
        }
        is_first
    }

    /// Completes when it has ended, whoever has it; `None`: it was released.
    pub(crate) async fn lost(self: &Arc<Self>) -> Option<LostReason> {
        self.until_lost(|lease| lease.state()).await
    }

    /// Completes when what `state` tells of it has ended.
    async fn until_lost(self: &Arc<Self>, state: impl Fn(&Self) -> LockState) -> Option<LostReason> {
        self.until(|| {
            // The parent sees to that.
            if !self.driver.was_left_by_fork() {
                self.lose_if_expired();
            }
            match state(self) {
                LockState::Lost(reason) => Ok(Some(reason)),
                LockState::Released => Ok(None),
                LockState::Held | LockState::Suspect { .. } => Err(self.lost_at()),
            }
        })
        .await
    }

    /// Asks `check` now, after every change, and at the point that it names.
    async fn until<T>(&self, check: impl Fn() -> Result<T, Instant>) -> T {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let at = match check() {
                Ok(done) => return done,
                Err(at) => at,
            };
            futures::future::select(changed, self.driver.env.sleep_until(at)).await;
        }
    }
}
