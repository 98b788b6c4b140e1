//! Acquires, holds and releases locks and permits.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{join_all, select_all};
use redlock::node::{LockMode, NodeErrorKind};
use redlock::{
    AcquireError, Held, Lock, LockGuard, LockName, LockState, NodeReport, NodeVote, Permit, RunError,
    Semaphore,
};

use super::caller::{Caller, Holder};
use super::work::owning;
use super::{Feature, Process};
use crate::simulation::call::{Action, CallResult, Kind, Method, Request, Target};
use crate::simulation::event::Event;
use crate::simulation::sets::name_of;

/// The most permits of a semaphore, except in a rush.
pub(super) const MAX_PERMITS: u32 = 3;
/// Enough permits for some to be spare.
const RUSH_PERMITS: u32 = 8;
/// The interval at which cron jobs start, in nanoseconds.
const CRON_PERIOD: u64 = 400_000_000;

/// Applies the options of a request to a `Lock` or a `Semaphore`.
macro_rules! with_options {
    ($type:ident, $lock:expr, $request:expr) => {{
        let lock = $lock.ttl($request.ttl).wait_at_most($request.wait);
        let lock = lock.hold_at_least($request.at_least).takeover_delay($request.takeover_delay);
        let lock = $request.stop_margin.into_iter().fold(lock, $type::stop_margin);
        let lock = $request.retries.into_iter().fold(lock, $type::retries);
        $request.renew_limit.into_iter().fold(lock, $type::renew_at_most)
    }};
}

impl Process {
    /// Mostly the first name, so that callers meet.
    pub(super) fn draw_name(&self) -> &LockName {
        let world = &self.world;
        let any = || if world.below(3) == 0 { world.below(world.names.len() as u64) as usize } else { 0 };
        &world.names[self.profile().name.unwrap_or_else(any)]
    }

    pub(super) fn draw_exclusive(&self) -> Kind {
        if self.world.sometimes(Feature::Groups, 2) { Kind::Grouped } else { Kind::Lock }
    }

    fn draw_target(&self, name: &LockName, kind: Kind) -> Target {
        let is_shared =
            matches!(kind, Kind::Lock | Kind::Grouped) && self.world.sometimes(Feature::Shared, 2);
        let mode = if is_shared { LockMode::Shared } else { LockMode::Exclusive };
        Target { mode, ..Target::new(name, kind) }
    }

    pub(super) fn draw_request(&self, method: Method) -> Request {
        let (world, profile, dice) = (&self.world, self.profile(), self.world.dice());
        let kind = match world.sometimes(Feature::Semaphores, 2) {
            true => Kind::Semaphore(dice.one_of(&[1, 2, 2, MAX_PERMITS])),
            false => self.draw_exclusive(),
        };
        let (ttl, max_ttl) = (dice.millis_in(&profile.ttl), world.setting.longest_ttl);
        let up_to = |feature, max: Duration| match world.sometimes(feature, 3) {
            true => max / dice.one_of(&[1, 2]),
            false => Duration::ZERO,
        };
        Request {
            method,
            retries: profile.retries,
            renew_limit: profile.renew_limit,
            at_least: up_to(Feature::HoldAtLeast, max_ttl),
            takeover_delay: match world.sometimes(Feature::LongDelays, 3) {
                true => world.setting.longest_delay() / dice.one_of(&[1, 3]),
                false => up_to(Feature::TakeoverDelay, max_ttl.saturating_sub(ttl)),
            },
            stop_margin: world
                .sometimes(Feature::CleanUps, 2)
                .then(|| dice.one_of(&[Duration::ZERO, ttl / 10, ttl / 2])),
            ..Request::new(self.draw_target(self.draw_name(), kind), ttl, dice.millis_in(&profile.wait))
        }
    }

    /// A request for two or more names, in any order.
    pub(super) fn draw_several(&self) -> Request {
        let (dice, kind) = (self.world.dice(), self.draw_exclusive());
        let mut targets: Vec<_> = self.world.names.iter().map(|name| self.draw_target(name, kind)).collect();
        targets.rotate_left(dice.below(self.world.names.len() as u64) as usize);
        targets.truncate(dice.one_of(&[2, 3]));
        Request { targets, ..self.draw_request(dice.one_of(&[Method::AcquireAll, Method::AcquireEach])) }
    }

    /// Waits for the next full period, and tries the same target as all other cron jobs of that
    /// period.
    pub(super) async fn cron(&self) {
        let world = &self.world;
        let period = self.await_period().await;
        let kind = match period % 4 {
            0 if world.setting.has(Feature::Semaphores) => Kind::Semaphore(2),
            2 if world.setting.has(Feature::Semaphores) => Kind::Semaphore(MAX_PERMITS),
            _ => Kind::Lock,
        };
        let targets = vec![self.draw_target(&world.names[world.names.len() - 1], kind)];
        self.lock(Request { targets, ..self.draw_request(Method::Try) }).await;
    }

    /// Asks for several permits at the start of the next period, when other clients may do the
    /// same.
    pub(super) async fn rush(&self) {
        self.await_period().await;

        let target = Target::new(&self.world.names[0], Kind::Semaphore(RUSH_PERMITS));
        let tasks = self.world.dice().one_of(&[1, 3, 4]);
        let requests = (0..tasks)
            .map(|_| Request { targets: vec![target.clone()], ..self.draw_request(Method::Acquire) });
        join_all(requests.map(|request| self.lock(request))).await;
    }

    /// Waits for the start of the next period, and returns its number.
    pub(super) async fn await_period(&self) -> u64 {
        let now = self.world.sim.now().as_nanos();
        let period = now / CRON_PERIOD + 1;
        self.world.sim.sleep(Duration::from_nanos(period * CRON_PERIOD - now)).await;
        period
    }

    /// Makes the call, works under the locks, and releases them.
    pub(super) async fn lock(&self, request: Request) {
        let request = self.with_period(request);
        if request.method == Method::Run {
            let caller = self.begin(Action::Acquire(request.clone()));
            if let Some(Err(RunError::Acquire(error))) =
                caller.drive(Box::pin(self.run(&caller, &request))).await
            {
                caller.end(&self.result_of(&error));
            }
            return;
        }
        let Some((holders, guards)) = self.obtain(&request).await else { return };
        self.hold(&holders).await;
        if self.world.sometimes(Feature::Cancel, 8) {
            self.world.ledger.now().scene.cancel_next_waiter(self.id, &request.targets[0]);
        }
        if self.world.sometimes(Feature::FailingWork, 6) {
            for (holder, guard) in holders.into_iter().zip(guards) {
                self.world.ledger.tell(&Event::LeftToExpire { hold: holder.number() });
                drop(holder);
                guard.let_expire();
            }
            return;
        }

        let release = join_all(guards.into_iter().map(|guard| self.release(guard)));
        if self.world.sometimes(Feature::WorkTokens, 2)
            && let Some(tokens) = self.tokens_of(&holders)
        {
            release.await;
            for holder in &holders {
                self.check_stop_request(holder, true);
            }
            return self.work_with_tokens(holders, tokens).await;
        }

        if let Some(steps) = self.begin_spawned_steps(&holders).await {
            release.await;
            return self.finish_spawned_steps(holders, steps).await;
        }

        drop(holders);
        release.await;
    }

    /// Makes a call that returns guards, and reports its result.
    pub(super) async fn obtain(&self, request: &Request) -> Option<(Vec<Holder>, Vec<LockGuard>)> {
        let caller = self.begin(Action::Acquire(request.clone()));
        let guards = match caller.drive(Box::pin(self.acquire(request))).await? {
            Ok(Some(guards)) => guards,
            Ok(None) => {
                caller.end(&CallResult::Busy);
                return None;
            }
            Err(error) => {
                // A node that had not replied may have lost its data unnoticed.
                let has_all_replies = error.readiness().is_some_and(|readiness| readiness.pending.is_empty());
                caller.promise(error.retry_after().filter(|_| error.is_unavailable() && has_all_replies));
                caller.end(&self.result_of(&error));
                return None;
            }
        };
        assert_eq!(guards.len(), request.targets.len(), "one guard for each lock");
        let mut targets: Vec<_> = request.targets.iter().collect();
        if request.method == Method::AcquireAll {
            targets.sort_by_key(|target| &target.name);
        }
        let got = targets.iter().zip(&guards);
        let holders: Vec<_> =
            got.map(|(target, (slot, guard))| caller.got(target, *slot, guard.held(), None)).collect();
        caller.end(&CallResult::Ok);
        Some((holders, guards.into_iter().map(|(_, guard)| guard).collect()))
    }

    /// Returns the guards with their slots, or `None` if a try finds the lock taken.
    async fn acquire(&self, request: &Request) -> Result<Option<Vec<(u32, LockGuard)>>, AcquireError> {
        let target = &request.targets[0];
        if let Some(semaphore) = self.semaphore_for(target, request) {
            let permit = match request.method {
                Method::Try => semaphore.try_acquire().await?,
                _ => Some(semaphore.acquire().await?),
            };
            return Ok(permit.map(|permit: Permit| vec![(permit.slot(), permit.into_guard())]));
        }
        let locks: Vec<_> = request.targets.iter().map(|target| self.lock_for(target, request)).collect();
        let guards = match request.method {
            Method::Try => locks[0].try_acquire().await?.map(|guard| vec![guard]),
            Method::Reset | Method::KeepRunning => unreachable!("these calls return no guard"),
            Method::AcquireAll => Some(Lock::acquire_all(locks).await?),
            Method::AcquireEach => Some(Lock::acquire_each(locks).await?),
            Method::Acquire | Method::Run => Some(vec![locks[0].acquire().await?]),
        };
        Ok(guards.map(|guards| guards.into_iter().map(|guard| (0, guard)).collect()))
    }

    async fn run(&self, caller: &Caller<'_>, request: &Request) -> Result<(), RunError> {
        let target = &request.targets[0];
        let view = OnceLock::new();
        let work = |held: Held, slot| {
            view.get_or_init(|| held.clone());
            let holder = caller.got(target, slot, held, None);
            caller.end(&CallResult::Ok);

            let hold = holder.number();
            let holders = Arc::new([holder]);
            let resource = Arc::clone(&holders);
            let work = async move { self.hold(&*holders).await };
            owning(resource, self.cancellable(hold, work))
        };
        let result = match self.semaphore_for(target, request) {
            Some(semaphore) => semaphore.run(work).await,
            None => self.lock_for(target, request).run(|held| work(held, 0)).await,
        };

        if let (Err(RunError::Lost(_)), Some(held)) = (&result, view.get())
            && held.state() == LockState::Released
        {
            self.report_found_loss(caller);
        }
        result
    }

    fn report_found_loss(&self, caller: &Caller<'_>) {
        let mut state = self.world.ledger.now();
        let hold = state.scene.holds.iter().rposition(|hold| hold.call == caller.number());

        // Work that is cancelled at its margin ends in a release too.
        if let Some(hold) = hold.filter(|&hold| !state.scene.holds[hold].is_cut_short) {
            state.tell(&Event::FoundLost { hold });
        }
    }

    pub(super) fn lock_for(&self, target: &Target, request: &Request) -> Lock {
        let lock = match target.kind {
            Kind::Grouped => self.groups.lock(&target.name),
            _ => self.locks.lock(&target.name),
        };
        let lock = if target.is_shared() { lock.shared() } else { lock };
        let lock = request.once_per.into_iter().fold(lock, Lock::once_per);
        let lock = if request.retries_failed { lock.retry_failed() } else { lock };
        with_options!(Lock, lock, request)
    }

    fn semaphore_for(&self, target: &Target, request: &Request) -> Option<Semaphore> {
        let Kind::Semaphore(permits) = target.kind else { return None };
        Some(with_options!(Semaphore, self.locks.semaphore(&target.name, permits), request))
    }

    /// Mostly short; sometimes long enough for renewals and faults.
    pub(super) fn draw_hold_time(&self) -> Duration {
        let (mostly, sometimes) = self.profile().hold;
        self.world.millis(if self.world.below(3) == 0 { sometimes } else { mostly })
    }

    /// Works for a while, or until one of the locks is lost.
    pub(super) async fn hold(&self, holders: &[Holder]) {
        let lost = select_all(holders.iter().map(|holder| Box::pin(holder.lost())));
        let mut time = self.draw_hold_time();
        if self.world.sometimes(Feature::Reconnects, 4) {
            let ttl = holders[0].held().ttl().get();
            self.world.disconnect_all(self.id, ttl);
            time = time.max(ttl);
        }
        // Only a hold that outlasts its validity shows that a late caller's lock is renewed.
        if self.world.setting.has(Feature::LatePolls) && holders[0].was_polled_late() {
            time = time.max(holders[0].held().remaining());
        }

        if self.wants_transfers(holders) {
            return Box::pin(self.work_in_transfers(&holders[0], time)).await;
        }
        if self.wants_long_step(5) {
            return Box::pin(self.work_in_long_step(holders)).await;
        }
        if self.world.sometimes(Feature::CleanUps, 2) {
            return Box::pin(self.work_with_clean_up(&holders[0], time)).await;
        }
        if self.world.sometimes(Feature::StatedSteps, 2) {
            return self.work_in_stated_steps(holders, time).await;
        }
        if self.world.sometimes(Feature::Steps, 2) {
            return self.work_in_steps(holders, time).await;
        }

        let is_lost = self.within(time, lost).await.is_some();
        let (world, held) = (&self.world, holders[0].held());
        match world.below(8) {
            0 | 1 => drop(self.within(world.millis(20), held.extend()).await),
            2 => drop(self.within(world.millis(20), held.describe("almost done")).await),
            // Some holders are slow to stop.
            3..6 if is_lost => self.rest(world.millis(500)).await,
            _ => {}
        }
        for holder in holders {
            self.end_job(holder).await;
        }
    }

    async fn release(&self, guard: LockGuard) {
        match self.world.below(4) {
            0 => drop(guard),
            1 => drop(self.within(self.world.millis(2), guard.release()).await),
            2 => guard.finish().await,
            _ => drop(guard.release().await),
        }
    }

    /// A request for the name that the workload has used most.
    pub(super) fn plain_request(&self, kind: Kind, wait: Duration) -> Request {
        let ttl = Duration::from_millis(500).min(self.world.setting.longest_ttl);
        Request::new(Target::new(&self.world.names[0], kind), ttl, wait)
    }

    /// Acquires that lock, and releases it.
    pub(crate) async fn lock_once(&self, wait: Duration) -> Result<(), AcquireError> {
        let (holder, guard) = self.take(self.plain_request(Kind::Lock, wait)).await?;
        drop(holder);
        guard.finish().await;
        Ok(())
    }

    /// Asks for a key with this takeover delay for a moment, and releases it if it gets it.
    pub(crate) async fn use_key(&self, key: &LockName, takeover_delay: Duration) {
        let plain = self.plain_request(Kind::Lock, Duration::from_millis(100));
        let request = Request { targets: vec![Target::new(key, Kind::Lock)], takeover_delay, ..plain };

        let Ok((holder, guard)) = self.take(request).await else { return };
        drop(holder);
        guard.finish().await;
    }

    /// As [`lock_once`](Self::lock_once). In half of the calls, a connection breaks just before the
    /// release.
    pub(crate) async fn run_last_job(&self, wait: Duration) -> Result<(), AcquireError> {
        let (holder, guard) = self.take(self.plain_request(Kind::Lock, wait)).await?;
        if self.world.side_dice().coin() {
            self.world.disconnect(self.id);
        }
        drop(holder);
        guard.finish().await;
        Ok(())
    }

    /// Acquires one lock, with a caller that neither cancels nor stalls.
    pub(crate) async fn take(&self, request: Request) -> Result<(Holder, LockGuard), AcquireError> {
        let (caller, target) = (self.begin(Action::Acquire(request.clone())), &request.targets[0]);
        let acquired = self.lock_for(target, &request).acquire().await;
        let guard = acquired.inspect_err(|error| caller.end(&self.result_of(error)))?;
        let holder = caller.got(target, 0, guard.held(), None);
        caller.end(&CallResult::Ok);
        Ok((holder, guard))
    }

    /// Classifies an error. A client with an old node set is also marked for a restart.
    pub(super) fn result_of(&self, error: &AcquireError) -> CallResult {
        // An error may name a server that an operator has made a fleet of its own.
        let is_stray = |address: &str| {
            self.world.ledger.now().scene.fleets.strays.iter().any(|&node| name_of(node) == address)
        };
        let is_foreign = |report: &NodeReport| match &report.vote {
            NodeVote::Failed(error) => error.kind == NodeErrorKind::Foreign && !is_stray(&report.node),
            _ => false,
        };
        // Otherwise only requests without a reply can fill the windows, so the error needs a fault
        // as its cause.
        let is_limited = self.profile().max_rounds.is_some() || !self.world.setting.capacities.is_empty();
        match error {
            _ if error.is_overloaded() && is_limited => CallResult::Overloaded,
            AcquireError::Busy { nodes, .. } | AcquireError::Unavailable { nodes, .. }
                if nodes.iter().any(is_foreign) =>
            {
                CallResult::Rejected(error.to_string())
            }
            AcquireError::Busy { .. } | AcquireError::NoPermit { .. } => CallResult::Busy,
            AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. } => {
                CallResult::Unavailable(error.to_string())
            }
            AcquireError::NotDue(period) => CallResult::NotDue(period.name.clone()),
            AcquireError::LostBeforeStart { .. } => CallResult::Busy,
            AcquireError::ShutDown => CallResult::Closed,
            AcquireError::NodeSetChanged { .. } => {
                self.world.ledger.tell(&Event::ShutOut);
                self.world.reconfigure(self.client);
                CallResult::Rejected(error.to_string())
            }
            _ => panic!("a valid request has failed: {error}"),
        }
    }
}
