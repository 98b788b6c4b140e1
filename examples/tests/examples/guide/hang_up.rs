//! The recipe for callers that hang up, on paused time.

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
