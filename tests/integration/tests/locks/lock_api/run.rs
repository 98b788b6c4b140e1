//! `run` holds a lock for the duration of some work.

use std::cell::Cell;
use std::future::{pending, ready};
use std::panic::AssertUnwindSafe;
use std::rc::Rc;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::{AcquireError, Lock, RunError};
use redlock_testkit::support::{eventually, patient};

fn is_free(lock: &Lock) -> bool {
    block_on(lock.try_acquire()).unwrap().is_some()
}

/// Waits for a release that runs in the background.
fn eventually_free(lock: &Lock) {
    eventually("it is released", || is_free(lock));
}

#[test]
fn lock_is_released_on_return_panic_and_drop() {
    let locks = block_on(patient().memory().build()).unwrap();
    let lock = locks.lock("a");
    let value = block_on(lock.run(async |held| {
        assert!(held.is_valid() && lock.try_acquire().await.unwrap().is_none());
        42
    }));
    assert_eq!(value.unwrap(), 42);
    assert!(is_free(&lock));

    let panics = lock.run(async |_| -> () { panic!("as a test wants it") });
    let panic = block_on(AssertUnwindSafe(panics).catch_unwind()).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"as a test wants it"));
    eventually_free(&lock);

    let begun = Rc::new(Cell::new(false));
    let begins = Rc::clone(&begun);
    let mut run = Box::pin(lock.run(async move |_| {
        begins.set(true);
        pending::<()>().await;
        drop(begins);
    }));
    eventually("the work has begun", || (&mut run).now_or_never().is_none() && begun.get());
    assert!(!is_free(&lock));
    drop(run);
    assert_eq!(Rc::strong_count(&begun), 1, "the work has gone");
    eventually_free(&lock);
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
