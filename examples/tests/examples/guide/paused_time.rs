//! Locks under tokio's paused time.

use std::time::Duration;

use redlock::{Locks, LostReason};

#[tokio::test(start_paused = true)]
async fn gives_up_after_ten_minutes() -> anyhow::Result<()> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let other = locks.lock("report").acquire().await?;
    let waited = locks.lock("report").wait_at_most(Duration::from_secs(600)).acquire().await;
    assert!(waited.is_err_and(|error| error.is_busy()) && other.is_valid());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_clock_expires_the_lock() -> anyhow::Result<()> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let guard = locks.lock("report").acquire().await?;
    tokio::time::advance(locks.ttl()).await;
    let held = guard.held();
    assert!(!std::thread::spawn(move || held.is_valid()).join().unwrap());
    assert_eq!(guard.lost().await, Some(LostReason::Expired));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn revoke_injects_a_loss() -> anyhow::Result<()> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;

    let guard = locks.lock("import").acquire().await?;
    locks.revoke("import").await?;
    assert_eq!(guard.lost().await, Some(LostReason::Revoked));
    Ok(())
}
