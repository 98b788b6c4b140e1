//! Futures own what they need: they outlive the lock or election that they were made from. That
//! these programs compile is half of the test.

use std::ops::ControlFlow;
use std::rc::Rc;

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use redlock::{AcquireError, Lock, LockGuard, Locks};
use redlock_testkit::support::patient;

async fn locks() -> Locks {
    patient().memory().build().await.unwrap()
}

#[tokio::test]
async fn acquire_future_outlives_a_temporary_lock() {
    let locks = locks().await;
    tokio::select! {
        guard = locks.lock("a").acquire() => drop(guard.unwrap()),
        () = std::future::pending() => {}
    }
    tokio::select! {
        ran = locks.lock("a").run(|held| async move { held.is_valid() }) => assert!(ran.unwrap()),
        () = std::future::pending() => {}
    }
    let (a, b) = tokio::join!(locks.lock("a").acquire(), locks.lock("b").try_acquire());
    assert!(a.unwrap().is_valid() && b.unwrap().is_some());
}

#[tokio::test]
async fn temporary_locks_are_acquired_concurrently() {
    let locks = locks().await;
    let names = ["a", "b", "c"];
    let guards = join_all(names.map(|name| locks.lock(name).acquire())).await;
    assert!(guards.into_iter().all(|guard| guard.unwrap().is_valid()));
    let mut waiting: FuturesUnordered<_> = names.map(|name| locks.lock(name).acquire()).into_iter().collect();
    while let Some(guard) = waiting.next().await {
        guard.unwrap().release().await.unwrap();
    }
}

#[tokio::test]
async fn acquire_and_run_futures_can_be_spawned() {
    let locks = locks().await;
    let guard = tokio::spawn(locks.lock("a").acquire()).await.unwrap().unwrap();
    assert!(tokio::spawn(locks.lock("a").try_acquire()).await.unwrap().unwrap().is_none());
    let waiting = tokio::spawn(locks.lock("a").run(|held| async move { held.is_valid() }));
    guard.release().await.unwrap();
    assert!(waiting.await.unwrap().unwrap());
}

#[tokio::test]
async fn election_and_query_futures_outlive_temporaries() {
    let locks = locks().await;
    let leadership = tokio::spawn(locks.election("a").campaign()).await.unwrap().unwrap();
    let (again, leader) = tokio::join!(locks.election("a").try_campaign(), locks.election("a").leader());
    assert!(again.unwrap().is_none());
    assert_eq!(leader.unwrap().unwrap().epoch, leadership.epoch());
    let next = locks.election("a").run(|term| async move { ControlFlow::Break(term.epoch()) });
    let next = tokio::spawn(next);
    let view = tokio::spawn(locks.look("a")).await.unwrap().unwrap();
    assert!(view.holder().is_some());
    drop(leadership);
    assert!(next.await.unwrap().unwrap().is_some());
    let (readiness, report) = tokio::join!(locks.clone().readiness(), locks.clone().preflight());
    assert!(readiness.is_ready() && report.readiness().is_ready());
}

/// An application's trait whose future borrows.
trait Guards {
    fn guard(&self) -> BoxFuture<'_, Result<LockGuard, AcquireError>>;
}

impl Guards for Lock {
    fn guard(&self) -> BoxFuture<'_, Result<LockGuard, AcquireError>> {
        Box::pin(self.acquire())
    }
}

async fn twice(lock: &Lock, acquire: impl AsyncFn(&Lock) -> Result<LockGuard, AcquireError>) {
    drop(acquire(lock).await.unwrap());
    drop(acquire(lock).await.unwrap());
}

#[tokio::test]
async fn methods_can_be_passed_by_name_and_through_traits() {
    let lock = locks().await.lock("a");
    twice(&lock, Lock::acquire).await;
    lock.guard().await.unwrap().finish().await;
    let found = join_all([&lock].map(Lock::try_acquire)).await;
    assert!(found.into_iter().all(|guard| guard.unwrap().is_some()));
}

#[tokio::test]
async fn borrowing_non_send_work_runs_under_a_lock() {
    let locks = locks().await;
    let (mut sum, one) = (0, Rc::new(1));
    locks.lock("a").run(async |_| sum += *Rc::clone(&one)).await.unwrap();
    let election = locks.election("b");
    let work = |_| {
        let one = Rc::clone(&one);
        async move {
            tokio::task::yield_now().await;
            ControlFlow::Break(*one)
        }
    };
    sum += election.run(work).await.unwrap().unwrap();
    assert_eq!(sum, 2);
}
