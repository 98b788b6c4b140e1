//! Many contenders and one counter that only the lock protects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use futures::future::join_all;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{assert_no_key_is_left, builder};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hundred_tasks_of_two_clients_lose_no_increment() {
    let fleet = RedisFleet::start(5).unwrap();
    let clients = [builder(&fleet).build().await.unwrap(), builder(&fleet).build().await.unwrap()];
    let (counter, is_taken) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicBool::new(false)));

    let tasks = (0..100).map(|task| {
        let lock = clients[task % clients.len()].lock("counter");
        let (counter, is_taken) = (Arc::clone(&counter), Arc::clone(&is_taken));
        tokio::spawn(async move {
            for _ in 0..4 {
                let guard = lock.acquire().await.unwrap();
                assert!(!is_taken.swap(true, Ordering::SeqCst), "somebody else is inside");
                // Not atomic on purpose: two tasks could read the same number.
                let seen = counter.load(Ordering::SeqCst);
                tokio::task::yield_now().await;
                counter.store(seen + 1, Ordering::SeqCst);
                is_taken.store(false, Ordering::SeqCst);
                guard.release().await.unwrap();
            }
        })
    });

    for task in join_all(tasks).await {
        task.unwrap();
    }
    assert_eq!(counter.load(Ordering::SeqCst), 400);
    assert_no_key_is_left(&fleet);
}
