//! Guards, leaderships and blocking calls do not depend on the runtime of their caller.

use std::ops::ControlFlow;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock::{Health, Instant, LockState, LostReason};
use redlock_testkit::support::{LIMIT, SHORT_TTL, assert_no_key_is_left, builder, connect, eventually};
use tokio::runtime::{self, Runtime};

fn runtime(workers: usize) -> Runtime {
    runtime::Builder::new_multi_thread().worker_threads(workers).build().unwrap()
}

#[test]
fn a_guard_outlives_the_runtime_and_the_locks_that_made_it() {
    let fleet = RedisFleet::start(5).unwrap();
    let runtime = runtime(2);
    let guard = runtime.block_on(async {
        let lock = builder(&fleet).build().await.unwrap().lock("a").ttl(SHORT_TTL);
        tokio::spawn(async move { lock.acquire().await }).await.unwrap().unwrap()
    });
    drop(runtime);

    let end = guard.valid_until();
    eventually("it has been renewed past the validity that it began with", || {
        assert!(guard.is_valid());
        Instant::now() > end
    });

    // The guard also works on another thread.
    thread::spawn(move || {
        let before = guard.valid_until();
        assert!(block_on(guard.extend()).unwrap() > before);
        drop(guard);
    })
    .join()
    .unwrap();
    assert_no_key_is_left(&fleet);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn many_blocking_calls_inside_a_runtime_complete() {
    let fleet = RedisFleet::start(5).unwrap();
    let (done, finished) = mpsc::channel();
    let builder = builder(&fleet);
    thread::spawn(move || {
        runtime(1).block_on(async {
            // All these calls happen within one poll of the tokio task.
            let locks = builder.build_blocking().unwrap();
            for _ in 0..50 {
                locks.lock("a").acquire().unwrap().release().unwrap();
                locks.preflight();
                done.send(()).unwrap();
            }
        });
    });
    (0..50).for_each(|_| finished.recv_timeout(LIMIT).expect("a blocking call waits for ever"));
}

#[test]
fn leader_with_a_deadlocked_runtime_steps_down() {
    let fleet = RedisFleet::start(3).unwrap();
    let candidate = || connect(&fleet).election("chief").ttl(SHORT_TTL);
    let stuck = candidate().heartbeat_timeout(Duration::from_millis(300));
    let (began, terms) = mpsc::channel();
    let (unblock, blocked) = mpsc::channel::<()>();
    let running = stuck.run(move |term| {
        began.send(term).unwrap();
        // The only thread of the runtime blocks.
        let _ = blocked.recv();
        async { ControlFlow::<()>::Continue(()) }
    });
    let runtime = runtime::Builder::new_current_thread().build().unwrap();
    let thread = thread::spawn(move || runtime.block_on(running));
    let term = terms.recv().unwrap();

    let next = candidate().heartbeat_timeout(Duration::MAX).blocking().campaign().unwrap();
    assert_eq!(term.state(), LockState::Lost(LostReason::Stalled));
    assert!(next.epoch() > term.epoch());
    assert!(matches!(stuck.health(), Health::Stalled { .. }));
    next.heartbeat();

    drop((term, unblock));
    eventually("it is a standby again", || stuck.health() == Health::Standby);
    stuck.retire();
    assert_eq!(thread.join().unwrap().unwrap(), None);
}
