//! A short process like `redlock run`: it connects, takes one free lock, and exits.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use redlock::LocksBuilder;
use tokio::time::sleep;

use crate::connections;

/// Outlasts the creation of a store, and the quarantine of new servers.
const WAIT_LIMIT: Duration = Duration::from_secs(30);
const WORK_TIME: Duration = Duration::from_millis(100);
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(2);

/// Ends the quarantine of new servers, and takes their first lock.
pub(crate) async fn init(builder: LocksBuilder) -> Result<()> {
    let _ = builder.clone().init().await?.shutdown(SHUTDOWN_LIMIT).await;
    work(builder, "first", true).await
}

pub(crate) async fn run(builder: LocksBuilder, name: &str, waits: bool) {
    let start = Instant::now();
    let result = work(builder, name, waits).await;
    let seconds = start.elapsed().as_secs_f64();

    match result {
        Ok(()) => println!("{seconds:.6} done {name}"),
        Err(error) => println!("{seconds:.6} failed {name} {}", error.to_string().replace('\n', " ")),
    }
    println!("{seconds:.6} connections {}", connections::take_count());
}

async fn work(builder: LocksBuilder, name: &str, waits: bool) -> Result<()> {
    let builder = if waits { builder.start_without_quorum() } else { builder };
    let locks = builder.build().await?;
    let guard = if waits {
        locks.lock(name).wait_at_most(WAIT_LIMIT).acquire().await?
    } else {
        locks.lock(name).try_acquire().await?.context("a free lock was refused as held")?
    };

    sleep(WORK_TIME).await;
    drop(guard);
    let _ = locks.shutdown(SHUTDOWN_LIMIT).await;
    Ok(())
}
