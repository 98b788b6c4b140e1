//! Runs each recipe for blocking work while its holder is cut off, and another client waits.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::network::{Direction, Network};
use redlock_testkit::support::{self, LIMIT, SHORT_TTL};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::spawned_work::{Recipe, Store};

/// The shortest time that a recipe states for its steps.
const LONGEST_STEP: Duration = Duration::from_secs(1);
/// The actual steps are short, so that one begins as late as its recipe allows.
const ACTUAL_STEP: Duration = Duration::from_millis(20);

/// Cuts the holder off during its first step. Returns the time from the start of its last step to
/// the next holder.
async fn time_for_last_step(recipe: Recipe) -> Result<Duration> {
    let servers = RedisFleet::start(1)?;
    let server = servers.server(0);
    let network = Network::start(&[server.address()], 1)?;
    let link = network.proxy(0, 0);
    let url = server.url().replace(&server.address(), &link.reached_at());
    let locks = crate::client(&[url]).restart_guard(false).ttl(SHORT_TTL).build().await?;
    let other = support::builder(&servers).build().await?;

    let (sender, mut steps) = mpsc::unbounded_channel();
    let mut last_start = Instant::now();
    let caller = tokio::spawn(recipe.run(locks, Arc::new(Store(sender))));
    let mut step = timeout(LIMIT, steps.recv()).await?.context("the work has not begun")?;
    link.cut(Direction::Both);

    let finish_steps = async {
        loop {
            sleep(ACTUAL_STEP).await;

            // The time is read before the recipe's check, so a stall cannot make a step look late.
            let now = Instant::now();
            step.send(Ok(())).unwrap();
            let Some(next) = steps.recv().await else { return pending().await };
            step = next;
            last_start = now;
        }
    };
    tokio::select! {
        guard = other.lock(recipe.name()).wait_at_most(LIMIT).acquire() => drop(guard?),
        () = finish_steps => {}
    }
    let available = last_start.elapsed();
    drop(steps);

    // A leader campaigns again. The others must not report unfinished work as a success.
    if recipe != Recipe::Leader {
        assert!(timeout(LIMIT, caller).await??.is_err(), "{recipe:?}");
    }
    Ok(available)
}

#[tokio::test]
async fn loops_start_no_step_that_could_overlap_the_next_holder() -> Result<()> {
    let recipes = [Recipe::Loop, Recipe::Leader, Recipe::Blocking];
    let times = try_join_all(recipes.map(time_for_last_step)).await?;
    assert!(times.iter().all(|&time| time >= LONGEST_STEP), "{recipes:?} had {times:?}");
    Ok(())
}
