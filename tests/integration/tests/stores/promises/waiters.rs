//! A released lock reaches the next waiter, also if an earlier one has gone.

use std::future::poll_fn;
use std::panic::Location;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::{LockGuard, Locks};
use redlock::testing::mutex_around_user_code;
use redlock::{AcquireError, FencingToken, Instant};
use redlock_testkit::support::eventually;

use super::fixture::{Fixture, finish, hold, next_token};

/// The longest time that a waiter delays the next holder after it has gone.
const WAITER_DELAY: Duration = Duration::from_secs(2);

/// The time in which a caller begins to wait. Only stores with a wait queue show their waiters.
const ARRIVAL_TIME: Duration = Duration::from_millis(500);

pub(super) fn release_reaches_the_waiter(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    for node in locks.as_async().nodes() {
        assert_eq!(node.abilities().notification, fixture.store.features.notifies);
    }

    assert_next_holder_within(fixture, name, hold(&locks, name), Duration::ZERO, || {});
}

/// A waker may take a lock of its executor, as PyO3's does with the GIL.
pub(super) fn waker_runs_outside_our_mutexes(fixture: &Fixture, name: &str) {
    let guard = hold(&fixture.client(), name);
    let checks = Checks::default();
    let mut waiting = pin!(fixture.client().as_async().lock(name).acquire());

    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(2 * ARRIVAL_TIME);
            guard.finish();
        });

        let acquired = block_on(poll_fn(|context| {
            let waker = CheckedWaker { task: context.waker().clone(), checks: Arc::clone(&checks) };
            waiting.as_mut().poll(&mut Context::from_waker(&Arc::new(waker).into()))
        }));
        block_on(acquired.unwrap().finish());
    });

    let checks = checks.lock().unwrap().clone();
    assert!(!checks.is_empty() && checks.iter().all(Option::is_none), "{checks:?}");
}

/// For each wake-up, the mutex that its thread held.
type Checks = Arc<Mutex<Vec<Option<&'static Location<'static>>>>>;

struct CheckedWaker {
    task: Waker,
    checks: Checks,
}

impl Wake for CheckedWaker {
    fn wake(self: Arc<Self>) {
        self.checks.lock().unwrap().push(mutex_around_user_code());
        self.task.wake_by_ref();
    }
}

pub(super) fn queue_serves_every_waiter(fixture: &Fixture, name: &str) {
    serve_queue(fixture, name, |mut tokens| {
        tokens.sort();
        assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    });
}

/// This needs a quiet machine, because a waiter that stalls loses its place.
pub(super) fn queue_serves_in_order(fixture: &Fixture, name: &str) {
    serve_queue(fixture, name, |tokens| assert!(tokens.is_sorted(), "{tokens:?}"));
}

/// Queues three waiters, releases the lock, and passes their tokens to `check` in the order of
/// their arrival.
fn serve_queue(fixture: &Fixture, name: &str, check: fn([FencingToken; 3])) {
    let locks = fixture.client();
    if !fixture.store.features.queues {
        assert!(!locks.as_async().nodes().iter().any(|node| node.abilities().has_queue));
        return;
    }

    let guard = hold(&locks, name);
    let tokens = thread::scope(|scope| {
        let waiters = [1, 2, 3].map(|place| {
            let waiter = scope.spawn(|| next_token(&fixture.client(), name));
            eventually("the waiter is in the queue", || has_waiters(&locks, name, place));
            waiter
        });

        guard.finish();
        waiters.map(|waiter| waiter.join().unwrap())
    });

    check(tokens);
}

pub(super) fn cancelled_waiter_is_passed(fixture: &Fixture, name: &str) {
    let guard = hold(&fixture.client(), name);
    let lock = fixture.client().lock(name).wait_at_most(3 * ARRIVAL_TIME);

    thread::scope(|scope| {
        let first = scope.spawn(|| lock.acquire().unwrap_err());
        assert_next_holder_within(fixture, name, guard, WAITER_DELAY, || {
            let error = first.join().unwrap();
            assert!(
                matches!(
                    error,
                    AcquireError::Busy { .. }
                        | AcquireError::Unavailable { .. }
                        | AcquireError::Overloaded { .. }
                ),
                "{error}"
            );
        });
    });
}

pub(super) fn exited_waiter_is_passed(fixture: &Fixture, name: &str) {
    let guard = hold(&fixture.client(), name);
    let mut first = fixture.process(name, None);

    assert_next_holder_within(fixture, name, guard, WAITER_DELAY, || {
        first.close_stdin();
        assert!(first.wait().success());
    });
}

pub(super) fn killed_waiter_is_passed(fixture: &Fixture, name: &str) {
    let guard = hold(&fixture.client(), name);
    let mut first = fixture.process(name, None);

    assert_next_holder_within(fixture, name, guard, WAITER_DELAY, || first.kill());
}

/// Adds a waiter behind the present ones, lets those leave, and releases the lock.
fn assert_next_holder_within(
    fixture: &Fixture,
    name: &str,
    guard: LockGuard,
    delay: Duration,
    leave: impl FnOnce(),
) {
    let locks = fixture.client();
    thread::sleep(ARRIVAL_TIME);

    thread::scope(|scope| {
        let waiter = scope.spawn(|| locks.lock(name).acquire().unwrap());
        thread::sleep(ARRIVAL_TIME);
        leave();
        assert!(!waiter.is_finished(), "the wait has ended before the release");

        let token = finish(guard);
        let released = Instant::now();
        let next = waiter.join().unwrap();
        fixture.assert_not_after(released + delay);
        assert!(finish(next) > token);
    });
}

fn has_waiters(locks: &Locks, name: &str, count: usize) -> bool {
    let view = locks.look(name).unwrap();
    view.nodes.iter().any(|node| node.answer.as_ref().is_ok_and(|answer| answer.waiters == count))
}
