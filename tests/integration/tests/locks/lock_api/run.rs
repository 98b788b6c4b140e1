//! `run` holds a lock for the duration of some work.

use std::cell::RefCell;
use std::future::{pending, poll_fn, ready};
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::poll_immediate;
use redlock::{AcquireError, Held, RunError};
use redlock_testkit::support::patient;

#[test]
fn panic_of_the_work_reaches_the_caller() {
    let locks = block_on(patient().memory().build()).unwrap();
    let running = locks.lock("a").run(async |_| -> () { panic!("the work has failed") });

    let panic = block_on(AssertUnwindSafe(running).catch_unwind()).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"the work has failed"));
}

#[test]
fn work_is_not_started_without_the_lock() {
    let locks = block_on(patient().memory().build()).unwrap();
    let lock = locks.lock("a").retries(0);
    let guard = block_on(lock.acquire()).unwrap();
    let result = block_on(lock.run(|_| -> std::future::Ready<()> { panic!("it must not be called") }));
    assert!(matches!(result, Err(RunError::Acquire(AcquireError::Busy { .. }))), "{result:?}");
    block_on(guard.release()).unwrap();
    block_on(lock.run(|_| ready(()))).unwrap();
}

/// Uses up the cooperative budget of the current tokio task.
fn exhaust_budget() {
    while tokio::task::consume_budget().now_or_never().is_some() {}
}

#[tokio::test]
async fn used_up_budget_hides_no_loss() {
    let locks = patient().memory().renew_at_most(Duration::from_millis(1)).build().await.unwrap();
    let held = RefCell::new(None);
    let work = |view: Held| {
        held.replace(Some(view.clone()));
        poll_fn(move |_| -> Poll<Result<(), String>> {
            assert!(view.is_valid(), "the work is polled after its loss");
            Poll::Pending
        })
    };

    let ttl = Duration::from_secs(2);
    let calls = [
        locks.lock("a").ttl(ttl).run(work).map(drop).boxed_local(),
        locks.election("b").ttl(ttl).keep_running(|term| work(Held::clone(&term))).map(drop).boxed_local(),
    ];
    for mut call in calls {
        while held.borrow().is_none() {
            assert!(poll_immediate(&mut call).await.is_none());
            tokio::task::yield_now().await;
        }
        held.take().unwrap().lost().await;

        exhaust_budget();
        (&mut call).now_or_never();
        held.take();
    }
}

#[test]
fn future_does_not_grow_with_its_work() {
    const WORK_BYTES: usize = 64 * 1024;
    async fn large<T>(output: T) -> T {
        let buffer = [0_u8; WORK_BYTES];
        pending::<()>().await;
        std::hint::black_box(&buffer);
        output
    }

    let locks = block_on(patient().memory().build()).unwrap();
    let (lock, election) = (locks.lock("a"), locks.election("a"));
    let sizes = [
        size_of_val(&lock.run(|_| large(()))),
        size_of_val(&lock.run(|_| lock.run(|_| large(())))),
        size_of_val(&locks.semaphore("a", 2).run(|_, _| large(()))),
        size_of_val(&election.run(|_| large(ControlFlow::Break(())))),
        size_of_val(&election.keep_running(|_| large(Ok::<(), String>(())))),
    ];

    assert!(size_of_val(&large(())) >= WORK_BYTES);
    assert!(sizes.iter().all(|&size| size < WORK_BYTES / 4), "{sizes:?}");
}
