//! The client of the drills: `drills-client CONFIGURATION POSITION SHORT_LOCKS SHORT_TTL_MS`.
//!
//! It is built against each version of the library, so it may use only the API that they all have.
//! Each line on stdin starts its next phase. It reports on stdout, and the runner computes the figures.

mod holders;
mod load;

use std::path::Path;
use std::time::Duration;
use std::{env, io};

use anyhow::{Result, bail, ensure};
use redlock::config::Config;
use tokio::task::spawn_blocking;

use load::Load;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [configuration, position, short_locks, short_ttl] = arguments.as_slice() else {
        bail!("usage: drills-client CONFIGURATION POSITION SHORT_LOCKS SHORT_TTL_MS");
    };
    let load = Load::new(short_locks.parse()?, Duration::from_millis(short_ttl.parse()?));
    // With equal intervals, one client could always wait for the CPU behind another.
    let call_interval = Duration::from_millis(100 + position.parse::<u64>()?);

    let builder = Config::from_toml_str(configuration, Path::new("drills.toml"))?.into_builder()?;
    let locks = builder.clone().init().await?;
    let rival = builder.clone().build().await?;
    println!("connected");

    await_phase("hold").await?;
    tokio::try_join!(load.lead(&locks), load.hold(&locks))?;
    println!("holding");

    await_phase("call").await?;
    load.report("begin");
    tokio::spawn(load.clone().take_free_locks(locks.clone(), call_interval));
    tokio::spawn(load.clone().contend(locks));
    tokio::spawn(load.clone().contend(rival));

    await_phase("join").await?;
    tokio::spawn(load.clone().join(builder));

    await_phase("end").await?;
    load.report("end");
    println!("ended");
    Ok(())
}

async fn await_phase(phase: &str) -> Result<()> {
    let line = spawn_blocking(|| io::stdin().lines().next()).await?.transpose()?;
    ensure!(line.as_deref() == Some(phase), "expected `{phase}` on stdin, found {line:?}");
    Ok(())
}
