//! Two calls on different threads, one of which overtakes the other at each possible point.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join, maybe_done};

use crate::backend::memory::MemoryNode;
use crate::env::mutex_checks::set_preemption;
use crate::node::Node as _;
use crate::testing::virtual_env::VirtualEnv;
use crate::{Election, Leadership, LockName, Locks};

const NAME: &str = "a";

/// One run of a race, on a node that replies inside the call that sends the request.
struct Race {
    sim: VirtualEnv,
    node: Arc<MemoryNode>,
    /// The number of points around mutexes that the first call has yet to pass before it is
    /// overtaken.
    points_left: Rc<Cell<Option<usize>>>,
}

impl Race {
    fn client(&self) -> Locks {
        let builder = Locks::builder().env(self.sim.env()).node(Arc::clone(&self.node) as _);
        self.sim.block_on(builder.build()).unwrap()
    }

    fn leader(&self) -> (Election, Leadership) {
        let election = self.client().election(NAME);
        let leadership = self.sim.block_on(election.campaign()).unwrap();
        (election, leadership)
    }

    /// Runs both calls. In the middle of the first poll of `first`, `second` gets as far as it can.
    fn run<A, B: 'static>(
        &self,
        first: impl Future<Output = A>,
        second: impl Future<Output = B> + 'static,
    ) -> (A, B) {
        let mut first = Box::pin(maybe_done(first));
        let second = Rc::new(RefCell::new(Box::pin(maybe_done(second))));

        let overtaking = Rc::clone(&second);
        let points_left = Rc::clone(&self.points_left);
        set_preemption(Some(Box::new(move || {
            let Some(left) = points_left.get() else { return };
            points_left.set(left.checked_sub(1));
            if left == 0 {
                overtaking.borrow_mut().as_mut().now_or_never();
            }
        })));
        first.as_mut().now_or_never();
        set_preemption(None);

        self.sim.block_on(join(first.as_mut(), poll_fn(|context| second.borrow_mut().poll_unpin(context))));
        let second = second.borrow_mut().as_mut().take_output();
        (first.as_mut().take_output().unwrap(), second.unwrap())
    }
}

/// Repeats the scenario with ever later points, until the first call is no longer overtaken.
fn at_every_point(scenario: impl Fn(&Race)) {
    for point in 0.. {
        let sim = VirtualEnv::new(1);
        let node = MemoryNode::new("node", sim.env());
        let race = Race { sim, node, points_left: Rc::new(Cell::new(Some(point))) };

        scenario(&race);

        if race.points_left.get().is_some() {
            assert!(point > 0, "the first call locks no mutex");
            return;
        }
    }
}

#[test]
fn extension_does_not_bring_back_the_previous_value() {
    at_every_point(|race| {
        let (election, leadership) = race.leader();
        let term = leadership.term();

        let (verified, proclaimed) = race.run(leadership.extend(), async move { term.proclaim("new").await });

        assert!(verified.is_ok() && proclaimed.is_ok(), "{verified:?}, {proclaimed:?}");
        assert_eq!(race.sim.block_on(election.leader()).unwrap().unwrap().value, "new");
    });
}

#[test]
fn permit_that_no_waiter_takes_is_released_before_the_call_returns() {
    at_every_point(|race| {
        let semaphore = race.client().semaphore(NAME, 2);
        let [first, second] = [(); 2].map(|()| race.sim.block_on(semaphore.acquire()).unwrap());
        let mut waiter = Box::pin(semaphore.acquire());
        assert!(waiter.as_mut().now_or_never().is_none());

        // Only a call that waits for the node learns that its key is gone.
        race.node.flush();
        let (first, second) = race.run(first.release(), second.release());

        assert!(first.is_ok() != second.is_ok(), "{first:?}, {second:?}");
    });
}

#[test]
fn resigning_leader_stays_healthy() {
    at_every_point(|race| {
        let (election, leadership) = race.leader();

        let (health, ()) = race.run(async { election.health() }, async move { drop(leadership) });

        assert!(health.is_ok(), "{health:?}");
    });
}

#[test]
fn work_that_ends_in_time_is_not_reported_as_overdue() {
    at_every_point(|race| {
        let (election, leadership) = race.leader();
        let token = leadership.working().unwrap();
        drop(leadership);

        let (why, ()) = race.run(async { election.why_cannot_win() }, async move { drop(token) });

        assert_eq!(why, None);
    });
}

#[test]
fn shutdown_counts_only_guards_that_callers_get() {
    at_every_point(|race| {
        let locks = race.client();

        let (acquired, report) =
            race.run(locks.lock(NAME).acquire(), async move { locks.shutdown(Duration::ZERO).await });

        assert_eq!(report.open_guards, usize::from(acquired.is_ok()), "{acquired:?}");
    });
}

/// The kinds of caller that have a place in the wait queue.
const WAITERS: [fn(&Locks) -> BoxFuture<'static, ()>; 4] = [
    |locks| locks.lock(NAME).acquire().map(drop).boxed(),
    |locks| locks.lock(NAME).retries(100).acquire().map(drop).boxed(),
    |locks| locks.lock(NAME).shared().acquire().map(drop).boxed(),
    |locks| locks.election(NAME).priority(7).campaign().map(drop).boxed(),
];

/// Shuts the client down, and returns the number of waiters that a process would leave by exiting
/// then.
async fn waiters_after_shutdown(locks: Locks, node: Arc<MemoryNode>) -> usize {
    let report = locks.shutdown(Duration::from_secs(1)).await;
    assert_eq!((report.open_guards, report.unsettled), (0, 0));

    node.inspect(LockName::new(NAME).unwrap()).await.unwrap().waiters
}

#[test]
fn shutdown_withdraws_a_waiter_that_is_joining_the_queue() {
    for waiter in WAITERS {
        at_every_point(|race| {
            let _guard = race.sim.block_on(race.client().lock(NAME).acquire()).unwrap();
            let locks = race.client();

            let ((), waiters) =
                race.run(waiter(&locks), waiters_after_shutdown(locks, Arc::clone(&race.node)));

            assert_eq!(waiters, 0);
        });
    }
}

#[test]
fn shutdown_waits_for_a_waiter_that_is_leaving_the_queue() {
    for waiter in WAITERS {
        at_every_point(|race| {
            let _guard = race.sim.block_on(race.client().lock(NAME).acquire()).unwrap();
            let locks = race.client();
            let mut waiter = waiter(&locks);
            assert!(waiter.as_mut().now_or_never().is_none());

            let ((), waiters) =
                race.run(async move { drop(waiter) }, waiters_after_shutdown(locks, Arc::clone(&race.node)));

            assert_eq!(waiters, 0);
        });
    }
}
