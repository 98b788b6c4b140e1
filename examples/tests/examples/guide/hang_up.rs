//! The recipe for callers that hang up, on paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use redlock::Locks;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the time at which the payment began.
async fn handler(locks: &Locks, payment_time: Duration) -> Result<Instant> {
    let pay = move || async move {
        let began = Instant::now();
        sleep(payment_time).await;
        anyhow::Ok(began)
    };
    pay_under_lock(locks, pay).await
}

async fn pay_under_lock<T>(locks: &Locks, pay: impl AsyncFnOnce() -> Result<T>) -> Result<T> {
    let guard = locks.lock("order:7").wait_at_most(Duration::from_secs(5)).acquire().await?;
    let step = guard.long_step(Duration::from_secs(3)).await?; // A payment lands within 3 s, or never.
    let receipt = tokio::time::timeout(Duration::from_secs(2), pay()).await??;
    step.done();
    guard.finish().await;
    Ok(receipt)
}

/// Hangs up during a payment. Returns the time of the request.
async fn hang_up(payment_time: Duration) -> Result<(Locks, Instant)> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let began = Instant::now();
    assert!(timeout(SECOND / 5, handler(&locks, payment_time)).await.is_err());
    Ok((locks, began))
}

#[tokio::test(start_paused = true)]
async fn retry_waits_until_the_first_payment_has_landed() -> Result<()> {
    let (locks, began) = hang_up(SECOND).await?;
    assert_eq!((handler(&locks, SECOND).await? - began).as_secs(), 3);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_until_the_payment_has_landed() -> Result<()> {
    let (locks, began) = hang_up(SECOND).await?;
    assert_eq!(locks.shutdown(5 * SECOND).await.unsettled, 0);
    assert_eq!(began.elapsed().as_secs(), 3);
    Ok(())
}

/// Charges an order unless it is paid. The provider completes a charge even if nobody waits for it.
async fn charge_unless_paid(charges: Arc<AtomicU32>, payment_time: Duration) -> Result<()> {
    if charges.load(Ordering::SeqCst) > 0 {
        return Ok(());
    }

    let provider = tokio::spawn(async move {
        sleep(payment_time).await;
        charges.fetch_add(1, Ordering::SeqCst);
    });
    Ok(provider.await?)
}

#[tokio::test(start_paused = true)]
async fn retries_charge_the_order_once() -> Result<()> {
    // The second payment outlasts the recipe's timeout.
    for payment_time in [SECOND, 3 * SECOND] {
        let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
        let charges = Arc::new(AtomicU32::new(0));
        let request = || {
            let charges = Arc::clone(&charges);
            pay_under_lock(&locks, move || charge_unless_paid(charges, payment_time))
        };

        assert!(timeout(SECOND / 5, request()).await.is_err());
        timeout(60 * SECOND, async { while request().await.is_err() {} }).await?;
        sleep(payment_time).await;

        assert_eq!(charges.load(Ordering::SeqCst), 1, "{payment_time:?}");
    }
    Ok(())
}
