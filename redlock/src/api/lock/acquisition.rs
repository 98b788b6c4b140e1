//! One acquisition: rounds to the nodes, and the pauses between them.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, select_all};

use super::Lock;
use super::slots::Slots;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::api::look::{self, Holding, LockView};
use crate::engine::core::Core;
use crate::engine::driver::Watching;
use crate::engine::holder::HolderInfo;
use crate::engine::lease::{HoldOptions, Lease, RoundError};
use crate::engine::lease_guard::LeaseGuard;
use crate::engine::queue::{LockKind, QueueKey, QueueTicket, QueueView};
use crate::engine::report::{NodeReport, had_no_time, readiness_of};
use crate::env::{Env, jitter};
use crate::id::{Instant, LockName, OwnerToken, Ttl};
use crate::node::OwnerId;
use crate::protocol::{Backoff, RoundFailure};
use crate::telemetry::{AcquisitionSpan, Outcome, events};

/// All attempts of one acquisition.
pub(super) struct Acquisition<'a> {
    lock: &'a Lock,
    core: &'a Arc<Core>,
    pub(super) key: QueueKey,
    options: HoldOptions,
    /// When the wait limit ends.
    give_up_at: Option<Instant>,
    /// The owner token of the latest failed round.
    earlier_owner: Option<OwnerToken>,
    backoff: Backoff,
    /// For each name in question. Empty until somebody has to wait.
    watching: Vec<Watching>,
    /// Of a semaphore.
    slots: Option<Slots>,
    started: Instant,
    attempts: u32,
    /// Duration of the latest failed round.
    last_round: Duration,
    /// The current outage, if the latest round found no quorum that could grant.
    outage: Option<Outage>,
    /// Whether an event has said that this process holds the lock itself.
    is_own_hold_reported: bool,
    pub(super) span: AcquisitionSpan<'a>,
}

impl<'a> Acquisition<'a> {
    pub(super) fn new(
        lock: &'a Lock,
        core: &'a Arc<Core>,
        name: LockName,
        ttl: Ttl,
        started: Instant,
        give_up_at: Option<Instant>,
    ) -> Result<Self, AcquireError> {
        let driver = &core.driver;
        let span = AcquisitionSpan::begin(&driver.meters, &*driver.env, started, &name);
        let settings = &core.settings;
        // With the protection switched off, nodes keep no delay, and a lost lock is not released.
        let takeover_delay =
            if driver.protections.takeover_delay() { lock.takeover_delay } else { Duration::ZERO };
        let options = HoldOptions {
            ttl,
            node_timeout: settings.node_timeout(ttl),
            takeover_delay,
            at_least: lock.at_least,
            renew_limit: lock.renew_limit,
            fencing: settings.fencing,
            // Whoever got it by hand would be let in too early.
            handoff: core.handoff(lock.handoff).filter(|_| lock.at_least.is_none()),
            info: HolderInfo::new(core.by.clone(), lock.description.clone()),
        };
        let backoff = Backoff::new(settings.acquire_interval);
        let slots = match lock.kind {
            LockKind::Exclusive => None,
            LockKind::Semaphore { permits } => Some(Slots::new(&name, permits)?),
        };
        Ok(Self {
            lock,
            core,
            key: QueueKey { name, kind: lock.kind },
            options,
            give_up_at,
            earlier_owner: None,
            backoff,
            watching: Vec::new(),
            slots,
            started,
            attempts: 0,
            last_round: Duration::ZERO,
            outage: None,
            is_own_hold_reported: false,
            span,
        })
    }

    /// Makes one round to the nodes. If a semaphore's slot turns out to be taken and others are free, another round
    /// follows.
    pub(super) async fn attempt(&mut self) -> Result<Result<LockGuard, RoundError>, AcquireError> {
        let core = self.core;
        if core.is_closed() {
            self.span.end(Outcome::Failed);
            return Err(AcquireError::ShutDown);
        }
        if let Some((ours, theirs)) = core.driver.monitor.as_ref().and_then(|monitor| monitor.replaced()) {
            self.span.end(Outcome::Failed);
            return Err(AcquireError::NodeSetChanged { ours, theirs });
        }
        if let Some(slots) = self.slots.as_mut().filter(|_| self.attempts == 0) {
            let may_be_free: Vec<bool> =
                slots.names().map(|name| core.queue.holder(name).is_none()).collect();
            slots.choose(may_be_free.into_iter(), jitter(&*core.driver.env));
        }
        self.attempts = self.attempts.saturating_add(1);
        let none_is_free = self.slots.as_ref().is_some_and(Slots::is_unknown) && !self.find_free_slot().await;
        let mut tried = self.round().await?;
        let others = if none_is_free { 0 } else { self.slots.as_ref().map_or(0, Slots::len) };
        for _ in 0..others {
            let is_taken = matches!(&tried, Err(failure) if matches!(failure.why, RoundFailure::Held { .. }));
            if !is_taken || !self.find_free_slot().await {
                break;
            }
            tried = self.round().await?;
        }
        Ok(tried)
    }

    async fn round(&mut self) -> Result<Result<LockGuard, RoundError>, AcquireError> {
        let core = self.core;
        self.span.round();
        let began = core.driver.env.now();
        let acquiring =
            Lease::acquire(&core.driver, self.asked(), &self.options, self.give_up_at, self.earlier_owner);
        let lease = match acquiring.await {
            Ok(Ok(lease)) => lease,
            Ok(Err(failure)) => {
                self.last_round = core.driver.env.now().saturating_since(began);
                self.earlier_owner = Some(failure.owner);
                return Ok(Err(failure));
            }
            Err(error) => {
                self.span.end(Outcome::Failed);
                return Err(error.into());
            }
        };
        let hold = lease.hold();
        self.span.acquired(hold.token());
        Ok(Ok(LockGuard::new(Box::new(LeaseGuard::new(Arc::clone(core), lease, &self.key)), hold)))
    }

    /// The name that the nodes are asked for: that of the lock, or of one permit.
    fn asked(&self) -> &LockName {
        self.slots.as_ref().map_or(&self.key.name, Slots::chosen)
    }

    /// Looks at all slots of a semaphore, and chooses one that is free. In a box, since few acquisitions need it.
    fn find_free_slot(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let (env, looks) = (&*self.core.driver.env, self.look_at_slots());
            let views = match self.give_up_at {
                None => looks.await,
                Some(limit) => before(env, limit, looks).await.unwrap_or_default(),
            };
            let is_free = views.iter().map(LockView::is_free);
            self.slots.as_mut().is_some_and(|slots| slots.choose(is_free, jitter(env)))
        })
    }

    /// Waits at the head of the local queue while asking the nodes is pointless: this process has the lock or all
    /// permits, or has just released it and other processes get their turn.
    ///
    /// Cancel safe: a lease that was offered and not taken stays in the queue; one that was taken is
    /// released.
    pub(super) async fn in_line(&mut self, ticket: &QueueTicket<'_>) -> Result<AtHead, AcquireError> {
        let core = self.core;
        let env = &*core.driver.env;
        loop {
            if core.is_closed() {
                self.span.end(Outcome::Failed);
                return Err(AcquireError::ShutDown);
            }
            // Read first: a permit that is released in between must not hide the turn of other processes.
            let all_permits = self.all_permits_here();
            let (leases, until) = match ticket.look(env.now()) {
                QueueView::Offered(guard) => match self.take(guard).await {
                    Some(guard) => return Ok(AtHead::Handed(guard)),
                    None => continue,
                },
                QueueView::Held(lease) => (vec![lease], None),
                QueueView::Yield(until) => (Vec::new(), Some(until)),
                QueueView::Free => match all_permits {
                    Some(leases) => (leases, None),
                    None => return Ok(AtHead::Free),
                },
            };
            let latest = leases.iter().max_by_key(|lease| lease.held_since());
            let report_at = latest.and_then(|lease| self.report_own_hold(lease));
            let over = async {
                if let Some(until) = until {
                    return env.sleep_until(until).await;
                }
                let (lost, at, _) = select_all(leases.iter().map(|lease| Box::pin(lease.lost()))).await;
                if lost.is_none() {
                    // The release notifies the queue, but its future may never be polled again.
                    env.sleep_until(env.now().saturating_add(self.options.node_timeout)).await;
                }
                ticket.forget(&leases[at]);
            };
            let next = async {
                tokio::select! {
                    biased;
                    () = ticket.changed() => {}
                    () = core.closed() => {}
                    () = over => {}
                    () = reached(env, report_at) => {}
                }
            };
            match self.give_up_at {
                None => next.await,
                Some(limit) => {
                    if before(env, limit, next).await.is_none() {
                        return Ok(AtHead::TooLate);
                    }
                }
            }
        }
    }

    /// The leases of all permits of a semaphore, if this process holds them all.
    fn all_permits_here(&self) -> Option<Vec<Arc<Lease>>> {
        self.slots.as_ref()?.names().map(|name| self.core.queue.holder(name)).collect()
    }

    /// Reports once that this process holds the lock itself, if one and the same hold has kept this
    /// acquisition waiting for a TTL. The waiting task may be the holder. Returns when to check again.
    fn report_own_hold(&mut self, lease: &Lease) -> Option<Instant> {
        let since = lease.held_since();
        if self.is_own_hold_reported || since > self.started {
            return None;
        }
        let (now, due) = (self.core.driver.env.now(), self.started.saturating_add(self.options.ttl.get()));
        if now < due {
            return Some(due);
        }
        self.is_own_hold_reported = true;
        events::waits_for_own_process(&self.key.name, self.waited(), now.saturating_since(since));
        None
    }

    /// Begins a hold of a lease that was handed over. Extends the lease first if too little of its validity
    /// is left. Returns `None` if it cannot be used; then it is released.
    async fn take(&mut self, guard: Box<LeaseGuard>) -> Option<LockGuard> {
        let lease = Arc::clone(guard.lease());
        if self.options.handoff.is_none() || lease.takeover_delay != self.options.takeover_delay {
            return None;
        }
        let hold = match lease.begin(&self.options) {
            Some(hold) => hold,
            None => {
                let extended = lease.extend_for(self.options.ttl);
                let extended = match self.give_up_at {
                    None => extended.await,
                    Some(limit) => before(&*self.core.driver.env, limit, extended).await?,
                };
                extended.ok()?;
                lease.begin(&self.options)?
            }
        };
        self.span.acquired(hold.token());
        Some(LockGuard::new(guard, hold))
    }

    /// Reports once why the acquisition waits, if nodes have kept it waiting for longer than a TTL.
    pub(super) fn report_outage(&mut self, failure: &RoundError) {
        if failure.why != RoundFailure::Unreachable {
            self.outage = None;
            return;
        }
        let now = self.core.driver.env.now();
        let outage = self.outage.get_or_insert(Outage { since: now, is_reported: false });
        let lasts = now.saturating_since(outage.since);
        if outage.is_reported || lasts < self.options.ttl.get() {
            return;
        }
        outage.is_reported = true;
        if let Some(readiness) = readiness_of(&failure.nodes) {
            events::waits_for_nodes(&self.key.name, self.waited(), readiness);
        }
    }

    /// Pauses until another attempt is worthwhile: the nodes say that the lock may be free, it was released
    /// in this process, or it is time to ask anyway. Returns `false` if there must be no further attempt.
    pub(super) async fn pause(&mut self, ticket: Option<&QueueTicket<'_>>, why: RoundFailure) -> bool {
        if self.lock.max_retries.is_some_and(|retries| self.attempts > retries) {
            return false;
        }
        let core = self.core;
        let env = &*core.driver.env;
        let mut poll_at = env.now().saturating_add(self.backoff.pause(why, jitter(env)));
        // A limited number of attempts must last as long as the interval says. Nodes that do not answer do
        // not notify either.
        let uses_watches = self.lock.max_retries.is_none() && why != RoundFailure::Unreachable;
        let limit = self.give_up_at;
        if uses_watches && self.watching.is_empty() {
            let watch = |name| Watching::new(&core.driver, name);
            self.watching = match &self.slots {
                None => vec![watch(&self.key.name)],
                Some(slots) => slots.names().map(watch).collect(),
            };
        }
        loop {
            let watching = &mut self.watching;
            let next = async {
                tokio::select! {
                    biased;
                    () = released(ticket) => Wake::AskAnyway,
                    () = core.closed() => Wake::AskAnyway,
                    free = until_one_is_free(watching, jitter(env), poll_at), if uses_watches => free.map_or(Wake::AskAnyway, Wake::Notified),
                    () = env.sleep_until(poll_at), if !uses_watches => Wake::AskAnyway,
                }
            };
            let next = match limit.filter(|limit| uses_watches || *limit <= poll_at) {
                None => Some(next.await),
                // The limit comes before the next poll, so only a notification can start another attempt.
                Some(limit) => before(env, limit, next).await,
            };
            let Some(Wake::Notified(free)) = next else {
                self.slots.iter_mut().for_each(Slots::forget);
                return next.is_some();
            };
            self.slots.iter_mut().for_each(|slots| slots.choose_at(free));
            let now = env.now();
            let pause = self.backoff.pause_when_woken(now, self.last_round, jitter(env));
            if pause.is_zero() {
                return true;
            }
            let spread = now.saturating_add(pause);
            // A pause that ends after the limit allows no further attempt.
            let late = limit.filter(|limit| *limit <= spread);
            if before(env, late.unwrap_or(spread), released(ticket)).await.is_some() {
                return true;
            }
            if late.is_some() {
                return false;
            }
            // Another woken client may have the lock by now. A look costs nobody votes, while a round would.
            let look = self.watching[free].still_free();
            let free = match limit {
                None => Some(look.await),
                Some(limit) => before(env, limit, look).await,
            };
            match free {
                Some(true) => return true,
                Some(false) => {}
                None => return false,
            }
            poll_at = env.now().saturating_add(self.backoff.taken_meanwhile(jitter(env)));
        }
    }

    /// Other holders in this process were always first, so no node was asked.
    pub(super) async fn timed_out_in_queue(&mut self) -> AcquireError {
        self.busy(Vec::new()).await
    }

    pub(super) async fn error(&mut self, failure: RoundError) -> AcquireError {
        let RoundError { why, nodes, cut_short, .. } = failure;
        match why {
            RoundFailure::Unreachable if cut_short && had_no_time(&nodes) => self.out_of_time(nodes).await,
            RoundFailure::Unreachable => self.unavailable(nodes, self.waited()),
            RoundFailure::Held { .. } | RoundFailure::Split => self.busy(nodes).await,
        }
    }

    /// The wait limit left the nodes too little time to answer. That alone is no outage, so look at them once
    /// more, with their full timeout, to tell.
    async fn out_of_time(&mut self, nodes: Vec<NodeReport>) -> AcquireError {
        let waited = self.waited();
        let view = self.look().await;
        let votes = nodes.iter().zip(&view.nodes).map(|(node, seen)| seen.vote_after(node));
        let said = self.core.driver.report(votes);
        if readiness_of(&said).is_some() {
            return self.unavailable(said, waited);
        }
        if let LockKind::Semaphore { permits } = self.key.kind {
            return Box::pin(self.no_permit(permits, waited)).await;
        }
        self.span.end(Outcome::Busy);
        self.held(self.other_holder(&view), nodes, waited)
    }

    /// Others hold all permits of a semaphore. One look at the nodes says who.
    async fn no_permit(&mut self, permits: u32, waited: Duration) -> AcquireError {
        self.span.end(Outcome::Busy);
        let views = self.look_at_slots().await;
        let holders = views.iter().filter_map(|view| self.other_holder(view)).collect();
        let name = self.key.name.clone();
        AcquireError::NoPermit { name, permits, waited, attempts: self.attempts, holders }
    }

    fn unavailable(&mut self, nodes: Vec<NodeReport>, waited: Duration) -> AcquireError {
        self.span.end(Outcome::Unavailable);
        AcquireError::Unavailable { name: self.key.name.clone(), waited, attempts: self.attempts, nodes }
    }

    /// Somebody else holds the lock. One look at the nodes says who.
    async fn busy(&mut self, nodes: Vec<NodeReport>) -> AcquireError {
        let waited = self.waited();
        if let LockKind::Semaphore { permits } = self.key.kind {
            return Box::pin(self.no_permit(permits, waited)).await;
        }
        self.span.end(Outcome::Busy);
        let own = self.core.queue.holder(&self.key.name).filter(|lease| lease.held_since() <= self.started);
        let view = self.look().await;
        let holder = match own {
            Some(lease) => Some(Holding::of_this_process(&lease.hold(), view.holder())),
            None => self.other_holder(&view),
        };
        self.held(holder, nodes, waited)
    }

    fn held(&self, holder: Option<Holding>, nodes: Vec<NodeReport>, waited: Duration) -> AcquireError {
        let (name, holder) = (self.key.name.clone(), holder.map(Box::new));
        AcquireError::Busy { name, waited, attempts: self.attempts, holder, nodes }
    }

    /// The holder that the look found, unless it is our own last round, whose late grants may not be released
    /// yet.
    fn other_holder(&self, view: &LockView) -> Option<Holding> {
        let ours = self.earlier_owner.as_ref().map(OwnerId::from);
        let is_ours = ours.is_some_and(|ours| view.is_held_by(ours));
        view.holder().filter(|_| !is_ours)
    }

    fn look(&self) -> impl Future<Output = LockView> + use<'a> {
        let (core, name, patience) = (self.core, self.asked().clone(), self.options.node_timeout);
        async move { look::look(&core.driver, name, patience).await }
    }

    /// A view of each slot of a semaphore, in their order.
    fn look_at_slots(&self) -> impl Future<Output = Vec<LockView>> + use<'a> {
        let (core, patience) = (self.core, self.options.node_timeout);
        let names: Vec<LockName> = self.slots.iter().flat_map(Slots::names).cloned().collect();
        join_all(names.into_iter().map(move |name| look::look(&core.driver, name, patience)))
    }

    fn waited(&self) -> Duration {
        self.core.driver.env.now().saturating_since(self.started)
    }
}

/// A period in which no quorum of nodes could grant.
struct Outage {
    since: Instant,
    is_reported: bool,
}

/// Why a pause has ended.
enum Wake {
    /// A quorum of nodes may be free: which of the watched names. Other clients may have been told at the same
    /// moment.
    Notified(usize),
    /// Ask now, whatever the nodes said.
    AskAnyway,
}

/// The result of waiting at the head of the queue.
pub(super) enum AtHead {
    /// The previous holder has handed the lock over.
    Handed(LockGuard),
    /// The nodes must be asked.
    Free,
    /// The wait limit has passed.
    TooLate,
}

/// Waits until one of these names may be free, and says which; `None`: ask now, whatever the nodes say. Of several that
/// are free any may be the first, so that not all who wait choose the same.
async fn until_one_is_free(watching: &mut [Watching], random: u64, poll_at: Instant) -> Option<usize> {
    if let [only] = watching {
        return only.until_free(poll_at).await.then_some(0);
    }
    let watch = |(at, one): (usize, _)| -> BoxFuture<'_, (bool, usize)> {
        let one: &mut Watching = one;
        Box::pin(async move { (one.until_free(poll_at).await, at) })
    };
    let mut all: Vec<_> = watching.iter_mut().enumerate().map(watch).collect();
    let first = usize::try_from(random).unwrap_or(0) % all.len().max(1);
    all.rotate_left(first);
    let ((is_free, at), ..) = select_all(all).await;
    is_free.then_some(at)
}

/// Completes when the lock was released or handed over in this process.
async fn released(ticket: Option<&QueueTicket<'_>>) {
    match ticket {
        Some(ticket) => ticket.changed().await,
        None => std::future::pending().await,
    }
}

/// Completes at `at`, or never if there is none.
async fn reached(env: &dyn Env, at: Option<Instant>) {
    match at {
        Some(at) => env.sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Returns the output of `future`, or `None` if it is not ready before `at`.
pub(super) async fn before<T>(env: &dyn Env, at: Instant, future: impl Future<Output = T>) -> Option<T> {
    let limit = env.sleep_until(at);
    tokio::select! {
        biased;
        value = future => Some(value),
        () = limit => None,
    }
}
