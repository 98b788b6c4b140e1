//! Every kind of holder behind one interface.

use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{AbortHandle, BoxFuture, Either, abortable};
use redlock::testing::held_of;
use redlock::{Election, Held, Leadership, LockGuard, Permit, Step, StepError, blocking};

use super::work::{Outcome, Probe, Work};
use super::{NAME, TTL};
use crate::world::{Client, MS, SECOND, World};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Guard,
    Run,
    Permit,
    PermitRun,
    Reader,
    ReaderRun,
    Campaign,
    KeepRunning,
    BlockingGuard,
    BlockingPermit,
    BlockingCampaign,
}

impl Kind {
    pub(super) const ALL: [Self; 11] = [
        Self::Guard,
        Self::Run,
        Self::Permit,
        Self::PermitRun,
        Self::Reader,
        Self::ReaderRun,
        Self::Campaign,
        Self::KeepRunning,
        Self::BlockingGuard,
        Self::BlockingPermit,
        Self::BlockingCampaign,
    ];

    pub(super) fn is_leader(self) -> bool {
        matches!(self, Self::Campaign | Self::KeepRunning | Self::BlockingCampaign)
    }

    /// Whether the library polls the work, and so can cut it short.
    pub(super) fn can_cancel(self) -> bool {
        matches!(self, Self::Run | Self::PermitRun | Self::ReaderRun | Self::KeepRunning)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) delay: Duration,
    pub(super) renew_limit: Duration,
    pub(super) heartbeat_timeout: Option<Duration>,
}

/// The value that a caller keeps while it works.
enum Guard {
    Lock(LockGuard),
    Permit(Permit),
    Leadership(Leadership),
    BlockingLock(blocking::LockGuard),
    BlockingPermit(blocking::Permit),
    BlockingLeadership(blocking::Leadership),
}

impl Guard {
    fn held(&self) -> Held {
        match self {
            Self::Lock(guard) => guard.held(),
            Self::Permit(permit) => permit.held(),
            Self::Leadership(leadership) => held_of(leadership),
            Self::BlockingLock(guard) => guard.held(),
            Self::BlockingPermit(permit) => permit.held(),
            Self::BlockingLeadership(leadership) => held_of(leadership),
        }
    }

    fn step(&self, longest: Duration) -> Result<Step, StepError> {
        match self {
            Self::Lock(guard) => guard.step(longest),
            Self::Permit(permit) => permit.step(longest),
            Self::Leadership(leadership) => leadership.step(longest),
            Self::BlockingLock(guard) => guard.step(longest),
            Self::BlockingPermit(permit) => permit.step(longest),
            Self::BlockingLeadership(leadership) => leadership.step(longest),
        }
    }

    fn finish(self, world: &World) {
        match self {
            Self::Lock(guard) => world.within(SECOND, guard.finish()),
            Self::Permit(permit) => world.within(SECOND, permit.finish()),
            Self::Leadership(mut leadership) => drop(world.within(SECOND, leadership.resign())),
            Self::BlockingLock(guard) => block(world, || guard.finish()),
            Self::BlockingPermit(permit) => block(world, || permit.finish()),
            Self::BlockingLeadership(mut leadership) => drop(block(world, || leadership.resign())),
        }
    }

    fn mark_cut_short(&self) {
        match self {
            Self::Lock(guard) => guard.mark_cut_short(),
            Self::Permit(permit) => permit.mark_cut_short(),
            Self::Leadership(leadership) => leadership.mark_cut_short(),
            Self::BlockingLock(guard) => guard.mark_cut_short(),
            Self::BlockingPermit(permit) => permit.mark_cut_short(),
            Self::BlockingLeadership(leadership) => leadership.mark_cut_short(),
        }
    }

    fn let_expire(self) {
        match self {
            Self::Lock(guard) => guard.let_expire(),
            Self::Permit(permit) => permit.let_expire(),
            Self::Leadership(leadership) => leadership.let_expire(),
            Self::BlockingLock(guard) => guard.let_expire(),
            Self::BlockingPermit(permit) => permit.let_expire(),
            Self::BlockingLeadership(leadership) => leadership.let_expire(),
        }
    }
}

#[allow(clippy::large_enum_variant, reason = "a test has only one")]
enum Control {
    /// The caller has the work and the guard. They are dropped in this order.
    Caller(Work, Guard),
    /// The library polls the work, in a task that this handle ends.
    Library(AbortHandle),
}

pub(super) struct Holder<'a> {
    world: &'a World,
    pub(super) client: &'a Client,
    pub(super) kind: Kind,
    pub(super) held: Held,
    pub(super) election: Election,
    pub(super) work: Probe,
    control: Option<Control>,
}

impl<'a> Holder<'a> {
    /// Acquires the lock, and begins the work.
    pub(super) fn start(world: &'a World, client: &'a Client, kind: Kind, options: Options) -> Self {
        let election = client.locks.election(NAME).ttl(TTL).takeover_delay(options.delay);
        let election = options.heartbeat_timeout.into_iter().fold(election, Election::heartbeat_timeout);
        let work = Probe::new(world.sim.env(), client.links.clone());

        let control = if kind.can_cancel() {
            let (task, handle) = abortable(run(client, &election, kind, options, work.clone()));
            drop(client.env.run(AssertUnwindSafe(task).catch_unwind()));
            world.sim.advance(MS);
            Control::Library(handle)
        } else {
            let guard = acquire(world, client, &election, kind, options);
            Control::Caller(work.begin(guard.held()), guard)
        };

        let held = work.held().expect("the lock is free");
        Self { world, client, kind, held, election, work, control: Some(control) }
    }

    /// Whether a caller that checks between its steps has been told to stop.
    pub(super) fn must_stop(&self) -> bool {
        match &self.control {
            Some(Control::Caller(_, Guard::Leadership(leadership))) => {
                leadership.stop_requested().now_or_never().is_some()
            }
            Some(Control::Caller(_, Guard::BlockingLeadership(leadership))) => leadership.is_stop_requested(),
            _ => self.held.is_stop_requested(),
        }
    }

    /// Takes a step as a holder of this kind would.
    pub(super) fn step(&self, longest: Duration) -> Result<Step, StepError> {
        match &self.control {
            Some(Control::Caller(_, guard)) => guard.step(longest),
            _ => self.held.step(longest),
        }
    }

    pub(super) fn finish(&mut self) {
        let Some(Control::Caller(work, guard)) = self.control.take() else {
            return self.work.end(Outcome::Return);
        };

        drop(work);
        guard.finish(self.world);
    }

    pub(super) fn panic(&mut self) {
        let Some(control @ Control::Caller(..)) = self.control.take() else {
            return self.work.end(Outcome::Panic);
        };

        let failing = AssertUnwindSafe(|| {
            let _control = control;
            resume_unwind(Box::new("the work has failed"))
        });
        assert!(catch_unwind::<_, ()>(failing).is_err());
    }

    pub(super) fn drop_it(&mut self) {
        if let Some(Control::Library(task)) = self.control.take() {
            task.abort();
        }
    }

    pub(super) fn mark_cut_short(&self) {
        let Some(Control::Caller(_, guard)) = &self.control else { panic!("there is no guard") };

        guard.mark_cut_short();
    }

    pub(super) fn let_expire(&mut self) {
        let Some(Control::Caller(work, guard)) = self.control.take() else { panic!("there is no guard") };

        drop(work);
        guard.let_expire();
    }
}

macro_rules! with_options {
    ($lock:expr, $options:expr) => {
        $lock.ttl(TTL).takeover_delay($options.delay).renew_at_most($options.renew_limit)
    };
}

fn acquire(world: &World, client: &Client, election: &Election, kind: Kind, options: Options) -> Guard {
    let lock = with_options!(client.locks.lock(NAME), options);
    let semaphore = with_options!(client.locks.semaphore(NAME, 1), options);
    let blocking_lock = with_options!(client.locks.blocking().lock(NAME), options);
    let blocking_semaphore = with_options!(client.locks.blocking().semaphore(NAME, 1), options);
    let blocking_election = election.clone().blocking();

    match kind {
        Kind::Guard => Guard::Lock(world.within(SECOND, lock.acquire()).unwrap()),
        Kind::Reader => Guard::Lock(world.within(SECOND, lock.shared().acquire()).unwrap()),
        Kind::Permit => Guard::Permit(world.within(SECOND, semaphore.acquire()).unwrap()),
        Kind::Campaign => Guard::Leadership(world.within(SECOND, election.campaign()).unwrap()),
        Kind::BlockingGuard => Guard::BlockingLock(block(world, || blocking_lock.acquire()).unwrap()),
        Kind::BlockingPermit => Guard::BlockingPermit(block(world, || blocking_semaphore.acquire()).unwrap()),
        Kind::BlockingCampaign => {
            Guard::BlockingLeadership(block(world, || blocking_election.campaign()).unwrap())
        }
        Kind::Run | Kind::PermitRun | Kind::ReaderRun | Kind::KeepRunning => panic!("{kind:?} has no guard"),
    }
}

fn run(
    client: &Client,
    election: &Election,
    kind: Kind,
    options: Options,
    work: Probe,
) -> BoxFuture<'static, ()> {
    let lock = with_options!(client.locks.lock(NAME), options);
    let semaphore = with_options!(client.locks.semaphore(NAME, 1), options);

    match kind {
        Kind::Run => lock.run(move |held| work.begin(held)).map(drop).boxed(),
        Kind::ReaderRun => lock.shared().run(move |held| work.begin(held)).map(drop).boxed(),
        Kind::PermitRun => semaphore.run(move |held, _| work.begin(held)).map(drop).boxed(),
        _ => {
            // Only the first term is observed.
            let mut work = Some(work);
            let leading = election.keep_running(move |term| match work.take() {
                Some(work) => Either::Left(work.begin(held_of(&term))),
                None => Either::Right(pending()),
            });
            leading.map(drop).boxed()
        }
    }
}

/// Waits for the lock that a holder of this kind has.
pub(super) fn rival(client: &Client, kind: Kind) -> BoxFuture<'static, LockGuard> {
    if matches!(kind, Kind::Permit | Kind::PermitRun | Kind::BlockingPermit) {
        return client.locks.semaphore(NAME, 1).acquire().map(|permit| permit.unwrap().into_guard()).boxed();
    }

    client.locks.lock(NAME).acquire().map(Result::unwrap).boxed()
}

/// Makes a blocking call on another thread, while this one runs the library's tasks. Virtual time
/// stands still, so the result does not depend on the scheduler.
fn block<T: Send>(world: &World, call: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let caller = scope.spawn(call);
        while !caller.is_finished() {
            world.sim.advance(Duration::ZERO);
            thread::yield_now();
        }
        caller.join().unwrap()
    })
}
