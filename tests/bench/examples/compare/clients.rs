//! The clients in Rust. They do the same work as `clients.py` and `client.mjs`: each trusts the
//! lock that it gets.

use std::env;
use std::time::Duration;

use redlock::config::Config;
use redlock_chaos::program::Reporter;
use tokio::time::sleep;

use crate::Result;

/// The length of the work, and of the pause after each attempt.
const STEP: Duration = Duration::from_millis(50);

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn redlock() -> Result<()> {
    let mut chaos = Reporter::from_env()?;
    let config = Config::from_env()?.ok_or("REDLOCK_NODES is not set")?;
    let locks = config.into_builder()?.ttl(ttl()?).start_without_quorum().build().await?;
    loop {
        if let Ok(guard) = locks.lock("job").acquire().await {
            chaos.report(&format!("enter job {}", guard.fencing_token().ok_or("fencing is off")?))?;
            sleep(STEP).await;
            chaos.report("leave")?;
            guard.finish().await;
        }
        sleep(STEP).await;
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn rslock() -> Result<()> {
    let mut chaos = Reporter::from_env()?;
    let mut locks = rslock::LockManager::new(env::var("REDLOCK_NODES")?.split(',').collect());
    locks.set_retry(1, STEP);
    loop {
        if let Ok(lock) = locks.lock("job", ttl()?).await {
            chaos.report("enter job")?;
            sleep(STEP).await;
            chaos.report("leave")?;
            locks.unlock(&lock).await;
        }
        sleep(STEP).await;
    }
}

/// Its lock has one server.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn redissun() -> Result<()> {
    let mut chaos = Reporter::from_env()?;
    let client =
        redissun::Client::builder().url(env::var("REDLOCK_NODES")?).lock_lease(ttl()?).build().await?;
    let lock = client.lock("job");
    loop {
        if let Ok(Some(guard)) = lock.try_lock().await {
            chaos.report("enter job")?;
            sleep(STEP).await;
            chaos.report("leave")?;
            // The lock may have expired, or its server may be down.
            let _ = guard.unlock().await;
        }
        sleep(STEP).await;
    }
}

fn ttl() -> Result<Duration> {
    Ok(Duration::from_millis(env::var("CHAOS_TTL_MS")?.parse()?))
}
