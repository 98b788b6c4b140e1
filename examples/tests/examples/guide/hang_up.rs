//! The recipe for callers that hang up, on paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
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

async fn pay_under_lock<T, F>(locks: &Locks, pay: impl FnOnce() -> F + Send + 'static) -> Result<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send,
{
    let guard = locks.lock("order:7").wait_at_most(Duration::from_secs(5)).acquire().await?;
    let payment = tokio::spawn(async move {
        let reply = tokio::time::timeout(Duration::from_secs(3), pay()).await;
        match &reply {
            Ok(Ok(_)) => guard.finish().await,
            _ => guard.let_expire(), // Without a reply, the payment may still be under way.
        }
        reply.context("the payment has timed out")?
    });
    let receipt = payment.await??;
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
async fn retry_waits_for_the_first_payment() -> Result<()> {
    let (locks, began) = hang_up(SECOND).await?;
    assert_eq!((handler(&locks, SECOND).await? - began).as_secs(), 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_the_payment() -> Result<()> {
    let (locks, began) = hang_up(SECOND).await?;
    assert_eq!(locks.shutdown(5 * SECOND).await.open_guards, 0);
    assert_eq!(began.elapsed().as_secs(), 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn timeout_keeps_the_lock_until_it_expires() -> Result<()> {
    let (locks, began) = hang_up(60 * SECOND).await?;
    let _next = locks.lock("order:7").wait_at_most(15 * SECOND).acquire().await?;
    assert!(began.elapsed() >= 10 * SECOND);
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
    for payment_time in [SECOND, 6 * SECOND] {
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
