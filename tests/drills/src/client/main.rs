//! The client of the drills. Environment variables hold its configuration and the size of its load.
//!
//! It is built against each version of the library, so it may use only the API that they all have.
//! Each line on stdin starts its next phase. It reports on stdout, and the runner computes the figures.

mod holders;
mod load;

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use std::{env, io};

use anyhow::{Context as _, Result, ensure};
use redlock::config::Config;
use tokio::task::spawn_blocking;

use load::{Load, Settings};

/// A single new client could be slow by chance.
const NEW_CLIENTS: usize = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let load = Load::new(Settings {
        shards: variable("SHARDS")?,
        short_locks: variable("SHORT_LOCKS")?,
        short_ttl: Duration::from_millis(variable("SHORT_TTL_MS")?),
        call_interval: Duration::from_millis(variable("CALL_INTERVAL_MS")?),
        has_standbys: variable("HAS_STANDBYS")?,
    });

    let configuration: String = variable("CONFIGURATION")?;
    let builder = Config::from_toml_str(&configuration, Path::new("drills.toml"))?.into_builder()?;
    let locks = builder.clone().init().await?;
    let rival = builder.clone().build().await?;
    let mut running = vec![locks.clone()];
    for _ in 1..variable::<usize>("RUNNING_CLIENTS")? {
        running.push(builder.clone().build().await?);
    }
    println!("connected");

    await_phase("hold").await?;
    tokio::try_join!(load.lead(&locks), load.lead_cautiously(&running), load.hold(&locks))?;
    println!("holding");

    await_phase("call").await?;
    load.report("begin");
    tokio::spawn(load.clone().take_free_locks(locks.clone()));
    tokio::spawn(load.clone().contend(locks));
    tokio::spawn(load.clone().contend(rival));

    await_phase("join").await?;
    for number in 0..NEW_CLIENTS {
        tokio::spawn(load.clone().join(builder.clone(), number));
    }
    for (number, locks) in running.iter().enumerate() {
        tokio::spawn(load.clone().resume(locks.clone(), number));
    }

    await_phase("end").await?;
    load.report("end");
    println!("ended");
    Ok(())
}

fn variable<T: FromStr>(name: &str) -> Result<T> {
    let value = env::var(name).ok().and_then(|text| text.parse().ok());
    value.with_context(|| format!("{name} is missing or invalid; tests/drills/run.sh starts this program"))
}

async fn await_phase(phase: &str) -> Result<()> {
    let line = spawn_blocking(|| io::stdin().lines().next()).await?.transpose()?;
    ensure!(line.as_deref() == Some(phase), "expected `{phase}` on stdin, found {line:?}");
    Ok(())
}
