//! The calls that affect all locks or loops of a client, with few of them and with many.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, try_join_all};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use redlock::{LockGuard, Locks, Step};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Bench, FEW, PERIOD};
use crate::Result;

/// The longest TTL that the nodes allow, so that few renewals are counted.
const TTL: Duration = Duration::from_secs(30);
const LIMIT: Duration = Duration::from_secs(120);
const CONCURRENT_ACQUIRES: usize = 1_000;

pub(super) async fn count(bench: &Bench<'_>) -> Result<()> {
    let many = bench.effort.locks;
    for locks in [FEW, many] {
        row(bench, &format!("`shutdown`, {locks} locks"), async |client| {
            let guards = acquire(client, locks).await?;
            let release = async { drop(guards) };
            bench.count(async { join(shut_down(client), release).await.0 }).await
        })
        .await?;
    }

    row(bench, &format!("`long_step`, 60 s, {many} locks"), async |client| {
        let guards = acquire(client, many).await?;
        let steps = guards.iter().map(|guard| guard.long_step(Duration::from_secs(60)).map_ok(Step::done));
        bench.count(try_join_all(steps)).await
    })
    .await?;

    for loops in [FEW, many / 10] {
        count_loops(bench, loops).await?;
    }
    Ok(())
}

async fn count_loops(bench: &Bench<'_>, loops: usize) -> Result<()> {
    row(bench, &format!("`keep_running`, until {loops} jobs have started"), async |client| {
        bench.count(start_jobs(client, loops)).await
    })
    .await?;

    row(bench, &format!("`shutdown`, {loops} leaders"), async |client| {
        let _leaders = start_leaders(client, loops).await?;
        bench.count(shut_down(client)).await
    })
    .await
}

/// Counts one run on a new client, and removes what that leaves on the servers.
async fn row(bench: &Bench<'_>, label: &str, run: impl AsyncFn(&Locks) -> Result<u32>) -> Result<()> {
    if !bench.wants(label) {
        return Ok(());
    }

    let client = bench.builder().ttl(TTL).build().await?;
    bench.add(label, run(&client).await.map_err(|error| format!("{label}: {error}"))?);
    client.shutdown(LIMIT).await;

    let clean_up = "for _, key in ipairs(redis.call('KEYS', '*crowd-*')) do redis.call('DEL', key) end";
    for server in bench.servers.iter() {
        server.command(&["EVAL", clean_up, "0"])?;
    }
    Ok(())
}

async fn acquire(client: &Locks, count: usize) -> Result<Vec<LockGuard>> {
    let acquires = futures::stream::iter(0..count).map(|number| client.lock(name(number)).acquire());
    Ok(acquires.buffer_unordered(CONCURRENT_ACQUIRES).try_collect().await?)
}

/// Starts periodic jobs, and returns once each has run.
async fn start_jobs(client: &Locks, count: usize) -> Result<JoinSet<()>> {
    start_loops(count, |name, started| {
        client.lock(name).once_per(PERIOD).keep_running(move |_| {
            started.add_permits(1);
            async { io::Result::Ok(()) }
        })
    })
    .await
}

/// Starts leaders that work until they are asked to stop, and returns once all lead.
async fn start_leaders(client: &Locks, count: usize) -> Result<JoinSet<()>> {
    start_loops(count, |name, started| {
        client.election(name).keep_running(move |term| {
            started.add_permits(1);
            async move {
                term.stop_requested().await;
                io::Result::Ok(())
            }
        })
    })
    .await
}

/// Spawns loops, and waits until each has added a permit.
async fn start_loops<F>(count: usize, start: impl Fn(String, Arc<Semaphore>) -> F) -> Result<JoinSet<()>>
where
    F: Future<Output: Send> + Send + 'static,
{
    let started = Arc::new(Semaphore::new(0));
    let loops = (0..count).map(|number| start(name(number), Arc::clone(&started)).map(drop)).collect();

    drop(timeout(LIMIT, started.acquire_many(u32::try_from(count)?)).await??);
    Ok(loops)
}

async fn shut_down(client: &Locks) -> Result<()> {
    let report = client.shutdown(LIMIT).await;
    if report.open_guards > 0 || report.unsettled > 0 {
        return Err(format!("{report:?}").into());
    }
    Ok(())
}

fn name(number: usize) -> String {
    format!("crowd-{number}")
}
