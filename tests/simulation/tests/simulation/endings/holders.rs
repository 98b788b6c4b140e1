//! Every kind of holder behind one interface.

use std::future::pending;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{AbortHandle, BoxFuture, abortable};
use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::Fault;
use redlock::{
    Election, Held, Instant, Leadership, Lock, LockGroups, LockGuard, Locks, Permit, Step, StepError, Term,
    blocking,
};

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
    ElectionRun,
    /// A lock that needs two groups of nodes. Faults and rivals come to only one of them.
    GroupedGuard,
    GroupedRun,
    BlockingGuard,
    BlockingPermit,
    BlockingReader,
    BlockingCampaign,
}

impl Kind {
    pub(super) const ALL: [Self; 15] = [
        Self::Guard,
        Self::Run,
        Self::Permit,
        Self::PermitRun,
        Self::Reader,
        Self::ReaderRun,
        Self::Campaign,
        Self::KeepRunning,
        Self::ElectionRun,
        Self::GroupedGuard,
        Self::GroupedRun,
        Self::BlockingGuard,
        Self::BlockingPermit,
        Self::BlockingReader,
        Self::BlockingCampaign,
    ];

    pub(super) fn is_leader(self) -> bool {
        matches!(self, Self::Campaign | Self::KeepRunning | Self::ElectionRun | Self::BlockingCampaign)
    }

    /// Whether the library polls the work, and so can cut it short.
    pub(super) fn can_cancel(self) -> bool {
        matches!(
            self,
            Self::Run
                | Self::PermitRun
                | Self::ReaderRun
                | Self::KeepRunning
                | Self::ElectionRun
                | Self::GroupedRun
        )
    }

    fn is_blocking(self) -> bool {
        matches!(
            self,
            Self::BlockingGuard | Self::BlockingPermit | Self::BlockingReader | Self::BlockingCampaign
        )
    }
}

#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) delay: Duration,
    pub(super) renew_limit: Duration,
    pub(super) heartbeat_timeout: Option<Duration>,
    pub(super) stop_margin: Option<Duration>,
    /// Whether the nodes get a quarantine after a loss of data.
    pub(super) has_restart_guard: bool,
}

pub(super) const PLAIN: Options = Options {
    delay: Duration::ZERO,
    renew_limit: Duration::MAX,
    heartbeat_timeout: None,
    stop_margin: None,
    has_restart_guard: false,
};

/// The default of `keep_running`. `Election::run` has none, so it is given the same.
pub(super) const GRACE: Duration = SECOND;
/// Work that was asked to stop during a step has this long to return the step's result.
pub(super) const TIME_FOR_RESULT: Duration = Duration::from_millis(100);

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
            Self::Leadership(leadership) => Held::clone(leadership),
            Self::BlockingLock(guard) => guard.held(),
            Self::BlockingPermit(permit) => permit.held(),
            Self::BlockingLeadership(leadership) => Held::clone(leadership),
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
        let election = options.stop_margin.into_iter().fold(election, Election::stop_margin);
        let election = if kind == Kind::ElectionRun { election.grace(GRACE) } else { election };
        let work = Probe::new(world.sim.env(), client.links.clone());

        let control = if kind.can_cancel() {
            let (task, handle) = abortable(run(world, client, &election, kind, options, work.clone()));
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

    /// Takes a long step as a holder of this kind would.
    pub(super) fn long_step(&self, longest: Duration) -> Result<Step, StepError> {
        let held = &self.held;
        if self.kind.is_blocking() {
            return block(self.world, || held.long_step_blocking(longest));
        }

        self.world.within(SECOND, held.long_step(longest))
    }

    /// Asks for a long step while the nodes do not reply for this time.
    pub(super) fn long_step_in_stall(&self, longest: Duration, stall: Duration) -> Result<Step, StepError> {
        let (world, held, kind) = (self.world, &self.held, self.kind);
        let requests = self.client.requests();
        self.client.meets(&Fault::drop_reply());

        thread::scope(|scope| {
            let caller = scope.spawn(|| {
                if kind.is_blocking() {
                    return held.long_step_blocking(longest);
                }
                futures::executor::block_on(held.long_step(longest))
            });
            advance_until(world, || self.client.requests() > requests);

            world.sim.advance(stall);
            self.client.meets(&Fault::none());
            world.sim.advance(2 * SECOND);

            advance_until(world, || caller.is_finished());
            caller.join().unwrap()
        })
    }

    /// Lets time pass until `at`, and checks that the library cancels the work exactly then. A
    /// caller with a guard is never cancelled, and finishes instead. Returns `at`.
    pub(super) fn stop_at(&mut self, at: Instant) -> Instant {
        self.world.sim.advance(at.saturating_since(self.world.sim.now()));
        if !self.kind.can_cancel() {
            self.finish();
        }

        // The tasks that are due at one instant run in any order.
        self.world.sim.advance(Duration::from_nanos(1));
        assert_eq!(self.work.dropped_at(), Ok(at));
        at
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
    ($lock:expr, $options:expr) => {{
        let lock = $lock.ttl(TTL).takeover_delay($options.delay).renew_at_most($options.renew_limit);
        $options.stop_margin.into_iter().fold(lock, |lock, margin| lock.stop_margin(margin))
    }};
}

/// The lock during a change from a group on other nodes to the client's own.
fn grouped_lock(world: &World, client: &Client, options: Options) -> Lock {
    let node = client.env.reach(MemoryNode::new("old-node", world.sim.env()));
    let old =
        world.within(SECOND, Locks::builder().env(Arc::clone(&client.env) as _).node(node).build()).unwrap();

    let [old, new] =
        [("old", old), ("new", client.locks.clone())].map(|group| LockGroups::new([group]).unwrap());
    with_options!(LockGroups::changing(&old, &new).unwrap().lock(NAME), options)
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
        Kind::BlockingReader => {
            Guard::BlockingLock(block(world, || blocking_lock.shared().acquire()).unwrap())
        }
        Kind::GroupedGuard => {
            Guard::Lock(world.within(SECOND, grouped_lock(world, client, options).acquire()).unwrap())
        }
        Kind::BlockingPermit => Guard::BlockingPermit(block(world, || blocking_semaphore.acquire()).unwrap()),
        Kind::BlockingCampaign => {
            Guard::BlockingLeadership(block(world, || blocking_election.campaign()).unwrap())
        }
        _ => panic!("{kind:?} has no guard"),
    }
}

fn run(
    world: &World,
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
        Kind::GroupedRun => {
            grouped_lock(world, client, options).run(move |held| work.begin(held)).map(drop).boxed()
        }
        Kind::KeepRunning => election.keep_running(in_first_term(work)).map(drop).boxed(),
        Kind::ElectionRun => {
            let mut work = in_first_term(work);
            election.run(move |term| work(term).map(|_| ControlFlow::<()>::Continue(()))).map(drop).boxed()
        }
        _ => panic!("{kind:?} has a guard"),
    }
}

/// Only the first term is observed. Later ones never end.
fn in_first_term(work: Probe) -> impl FnMut(Term) -> BoxFuture<'static, Result<(), String>> {
    let mut work = Some(work);
    move |term| match work.take() {
        Some(work) => work.begin(Held::clone(&term)).boxed(),
        None => pending().boxed(),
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
        advance_until(world, || caller.is_finished());
        caller.join().unwrap()
    })
}

fn advance_until(world: &World, is_done: impl Fn() -> bool) {
    while !is_done() {
        world.sim.advance(Duration::ZERO);
        thread::yield_now();
    }
}
