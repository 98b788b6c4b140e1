//! A process that leads several elections and then leaves, and its successor.

use std::process;
use std::time::Duration;

use anyhow::Result;
use redlock::Locks;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::journal::monotonic_time;
use crate::load::{LEADERS, Load, names, spacing};
use crate::{await_phase, next_phase};

/// Far longer than a leadership outlasts its process.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Keeps one takeover from delaying the next.
const RESIGNATION_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn lead(locks: Locks, load: Load) -> Result<()> {
    let mut leaderships = Vec::new();
    for name in names("leader", LEADERS) {
        let leadership = locks.election(&name).wait_at_most(WAIT_LIMIT).campaign().await?;
        load.record_leader(&name, &leadership);
        leaderships.push((name, leadership));
        sleep(spacing(locks.ttl(), LEADERS)).await;
    }
    println!("connected");

    let departure = next_phase().await?;
    for (name, leadership) in &mut leaderships {
        println!("left {name} {}", monotonic_time().as_nanos());
        if departure == "resign" {
            leadership.resign().await?;
            sleep(RESIGNATION_INTERVAL).await;
        }
    }

    // As after SIGKILL, nothing is released. Only the log is complete.
    if departure == "die" {
        load.finish();
        process::exit(0);
    }

    await_phase("end").await?;
    load.finish();
    Ok(())
}

/// Ends when it has won every election.
pub(crate) async fn succeed(locks: Locks, load: Load) -> Result<()> {
    let mut campaigns = JoinSet::new();
    for name in names("leader", LEADERS) {
        let election = locks.election(&name).wait_at_most(WAIT_LIMIT);
        let load = load.clone();
        campaigns.spawn(async move {
            election.campaign().await.inspect(|leadership| load.record_leader(&name, leadership))
        });
    }
    println!("connected");

    let _leaderships = campaigns.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    load.finish();
    Ok(())
}
