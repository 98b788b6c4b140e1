//! The client of the drills. Environment variables hold its role, its configuration and the size of
//! its load.
//!
//! It is built against each version of the library, so it may use only the API that they all have.
//! Each line on stdin starts its next phase. It reports on stdout, and the runner computes the
//! figures.

mod clocks;
mod connections;
mod job;
mod journal;
mod load;
mod releases;
mod takeover;
mod waiters;

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{env, io};

use anyhow::{Context as _, Result, bail, ensure};
use redlock::LocksBuilder;
use redlock::config::Config;
use tokio::task::spawn_blocking;

use load::{Load, Settings};
use releases::Pair;

/// A single new client could be slow by chance.
const NEW_CLIENTS: usize = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let configuration: String = variable("CONFIGURATION")?;
    let builder = Config::from_toml_str(&configuration, Path::new("drills.toml"))?.into_builder()?;

    match variable::<String>("ROLE")?.as_str() {
        "init" => job::init(builder).await?,
        "job" => {
            println!("ready");
            await_phase("run").await?;
            job::run(builder, &variable::<String>("LOCK_NAME")?, variable("WAITS")?).await;
        }
        "service" => return serve(builder).await,
        "standby" => return stand_by(builder).await,
        "leader" => return takeover::lead(builder.init().await?, Load::new(settings()?)).await,
        "successor" => return takeover::succeed(builder.build().await?, Load::new(settings()?)).await,
        role => bail!("ROLE must be init, job, service, standby, leader or successor, not `{role}`"),
    }
    println!("ended");
    Ok(())
}

async fn serve(builder: LocksBuilder) -> Result<()> {
    let load = Load::new(settings()?);
    let locks = builder.clone().init().await?;
    let rival = builder.clone().build().await?;
    let idle = builder.clone().build().await?;
    load.use_once(&idle).await?;

    let mut running = vec![locks.clone()];
    for _ in 1..variable::<usize>("RUNNING_CLIENTS")? {
        running.push(builder.clone().build().await?);
    }
    println!("connected");

    await_phase("hold").await?;
    // The first client takes the free locks. On a slow disk, its renewals would queue behind those
    // writes.
    let leading = if variable("SPREADS_LEADERS")? { &running[1..] } else { &running[..1] };
    tokio::try_join!(load.lead(leading), load.lead_cautiously(&running), load.hold(&locks))?;

    let mut pairs = Vec::new();
    for number in 0..variable("RELEASES")? {
        pairs.push(Pair::acquire(&locks, number).await?);
    }
    if variable("HAS_OLD_WAITER")? {
        load.hold_against(&locks, &rival).await?;
    }
    let has_wait_queue: bool = variable("HAS_WAIT_QUEUE")?;
    if has_wait_queue {
        waiters::enqueue(&rival, &locks).await?;
    }
    println!("holding");

    await_phase("call").await?;
    load.report("begin");
    tokio::spawn(clocks::keep_checking(rival.clone(), load.clone()));
    tokio::spawn(load.clone().take_free_locks(locks.clone()));
    tokio::spawn(load.clone().contend(locks));
    tokio::spawn(load.clone().contend(rival.clone()));

    await_phase("event").await?;
    load.report("event");
    ensure!(connections::take_count() > 0, "the connections of this build are not counted");
    for pair in pairs {
        tokio::spawn(pair.pass_to(rival.clone(), load.clone()));
    }

    await_phase("join").await?;
    for number in 0..NEW_CLIENTS {
        tokio::spawn(load.clone().join(builder.clone(), number));
    }
    for (number, locks) in running.iter().enumerate() {
        tokio::spawn(load.clone().resume(locks.clone(), number));
    }
    let queue_check =
        has_wait_queue.then(|| tokio::spawn(waiters::report_missing(rival.clone(), load.clone())));

    await_phase("wake").await?;
    load.wake(&idle).await;
    if let Some(check) = queue_check {
        check.await?;
    }
    println!("awake");

    await_phase("end").await?;
    load.report(&format!("connections {}", connections::take_count()));
    load.finish();
    Ok(())
}

/// Competes with the service from another machine.
async fn stand_by(builder: LocksBuilder) -> Result<()> {
    let load = Load::new(settings()?);
    let locks = builder.build().await?;
    load.take_first_turn(&locks).await?;
    println!("connected");

    await_phase("call").await?;
    load.take_over(&locks);
    tokio::spawn(load.clone().contend(locks));

    await_phase("end").await?;
    load.finish();
    Ok(())
}

fn settings() -> Result<Settings> {
    Ok(Settings {
        shards: variable("SHARDS")?,
        cautious_leaders: variable("CAUTIOUS_LEADERS")?,
        cautious_ttl: Duration::from_millis(variable("CAUTIOUS_TTL_MS")?),
        cautious_margin: Duration::from_millis(variable("CAUTIOUS_MARGIN_MS")?),
        short_locks: variable("SHORT_LOCKS")?,
        short_ttl: Duration::from_millis(variable("SHORT_TTL_MS")?),
        call_interval: Duration::from_millis(variable("CALL_INTERVAL_MS")?),
        has_standbys: variable("HAS_STANDBYS")?,
        asks_for_held_names: variable("ASKS_FOR_HELD_NAMES")?,
        shares_names: variable("SHARES_NAMES")?,
    })
}

fn variable<T: FromStr>(name: &str) -> Result<T> {
    let value = env::var(name).ok().and_then(|text| text.parse().ok());
    value.with_context(|| format!("{name} is missing or invalid; tests/drills/run.sh starts this program"))
}

async fn next_phase() -> Result<String> {
    spawn_blocking(|| io::stdin().lines().next()).await?.transpose()?.context("stdin has ended")
}

async fn await_phase(phase: &str) -> Result<()> {
    let line = next_phase().await?;
    ensure!(line == phase, "expected `{phase}` on stdin, found `{line}`");
    Ok(())
}
