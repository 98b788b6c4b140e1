//! The caller's runtime is blocked. The lock is still renewed, and a loss is reported to watchers
//! on other threads.

use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Instant, LockState, LostReason};
use redlock_testkit::support::{Lateness, SHORT_TTL, assert_no_key_is_left, connect, eventually};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

use crate::quorum_under_faults::{Failure, first};

/// A runtime all of whose threads are blocked, until [`Starved::go_on`].
struct Starved {
    runtime: Handle,
    /// Dropping it unblocks the tasks.
    block: Option<Sender<()>>,
    /// Dropping it ends the runtime.
    end: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Starved {
    fn start(runtime: Runtime, threads: usize) -> Self {
        let (block, unblocked) = mpsc::channel::<()>();
        let unblocked = Arc::new(Mutex::new(unblocked));
        let (begun, has_begun) = mpsc::channel();
        for _ in 0..threads {
            let (unblocked, begun) = (Arc::clone(&unblocked), begun.clone());
            runtime.spawn(async move {
                begun.send(()).unwrap();
                // The task blocks its thread on purpose. All tasks but one wait for the mutex.
                let _ = unblocked.lock().unwrap().recv();
            });
        }
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel::<()>();
        // A current-thread runtime runs its tasks on the thread that is in `block_on`.
        let thread = thread::spawn(move || drop(runtime.block_on(ended)));
        (0..threads).for_each(|_| has_begun.recv().unwrap());
        Self { runtime: handle, block: Some(block), end: Some(end), thread: Some(thread) }
    }

    fn go_on(&mut self) {
        self.block = None;
    }
}

impl Drop for Starved {
    fn drop(&mut self) {
        self.go_on();
        self.end = None;
        self.thread.take().unwrap().join().unwrap();
    }
}

/// Waits for a loss on a new thread. Returns the delay from the end of the validity to the
/// notification.
fn told(lost: impl FnOnce() -> (Option<LostReason>, Instant) + Send + 'static) -> JoinHandle<Duration> {
    thread::spawn(move || {
        let (reason, valid_until) = lost();
        assert_eq!(reason, Some(LostReason::Expired));
        Instant::now().saturating_since(valid_until)
    })
}

/// Returns how late each watcher has learnt of the loss.
fn renew_and_lose(runtime: Runtime, threads: usize) -> [Duration; 3] {
    let fleet = RedisFleet::start(5).unwrap();
    let locks = connect(&fleet);
    let blocking = locks.blocking().lock("b").ttl(SHORT_TTL).acquire().unwrap();
    let lock = locks.lock("a").ttl(SHORT_TTL);
    let acquired = runtime.block_on(async { tokio::spawn(async move { lock.acquire().await }).await });
    let guard = acquired.unwrap().unwrap();
    let mut starved = Starved::start(runtime, threads);
    let first_end = guard.valid_until();
    eventually("it has been renewed past the validity that it began with", || {
        assert!(guard.is_valid());
        Instant::now() > first_end
    });
    assert_eq!(guard.state(), LockState::Held);

    let held = guard.held();
    let inside = starved.runtime.spawn(async move { (held.is_valid(), held.lost().await) });
    let (plain, other) = (guard.held(), guard.held());
    let watchers = [
        told(move || (blocking.wait_lost(), blocking.valid_until())),
        told(move || (block_on(plain.lost()), plain.valid_until())),
        told(move || {
            let runtime = Builder::new_current_thread().build().unwrap();
            (runtime.block_on(other.lost()), other.valid_until())
        }),
    ];
    let silent = first(&fleet, 3);
    Failure::Hung.strike(&silent);
    let late = watchers.map(|watcher| watcher.join().unwrap());
    assert!(!guard.is_valid());

    assert!(!inside.is_finished(), "a blocked runtime runs nothing");
    starved.go_on();
    assert_eq!(block_on(inside).unwrap(), (false, Some(LostReason::Expired)), "it is told when it runs");
    drop((guard, starved));
    Failure::Hung.heal(&silent);
    assert_no_key_is_left(&fleet);
    late
}

#[test]
fn blocked_runtime_stops_neither_renewal_nor_loss() {
    renew_and_lose(Builder::new_current_thread().build().unwrap(), 1);
}

#[test]
#[ignore = "second tier: needs real time"]
fn loss_is_reported_in_time_beside_blocked_workers() {
    let lateness = Lateness::start();
    let late = renew_and_lose(Builder::new_multi_thread().worker_threads(2).build().unwrap(), 2);
    let allowance = lateness.allowance();
    assert!(late.iter().all(|late| *late <= allowance), "{late:?}; {allowance:?} would be the machine's own");
}
