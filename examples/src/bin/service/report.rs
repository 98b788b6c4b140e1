//! One report a day, which only one instance sends.

use std::time::Duration;

use futures::TryFutureExt as _;
use redlock::{Held, Locks};
use redlock_examples::fencing::redis::Accounts;

use crate::locked::STEP;
use crate::mail;
use crate::welcome::WELCOMED;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns at the shutdown. If a report fails, or its instance dies, another instance sends it.
pub(crate) async fn every_day(locks: Locks, accounts: Accounts) -> anyhow::Result<()> {
    let daily = locks.lock("report").once_per(DAY).retry_failed();

    // With a `tracing` subscriber, the library would log the errors.
    let work = |held| send(held, &accounts).inspect_err(|error| eprintln!("no report: {error:#}"));
    Ok(daily.keep_running(work).await?)
}

async fn send(held: Held, accounts: &Accounts) -> anyhow::Result<()> {
    // This comes before the step, so that its failure does not block the other instances.
    let customers = accounts.peek(WELCOMED).await?;

    let step = held.long_step(STEP).await?;
    mail::send(&format!("daily report: {customers} customers")).await?;
    step.done();
    Ok(())
}
