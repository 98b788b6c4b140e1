//! The leader sends a mail to each new customer. Their accounts are numbered from 1, without gaps.

use std::time::Duration;

use futures::TryFutureExt as _;
use redlock::{Locks, Term};
use redlock_examples::fencing::redis::Accounts;

use crate::locked::STEP;
use crate::mail;
use crate::transfer::key;

/// The number of customers who have got their mail.
pub(crate) const WELCOMED: &str = "welcomed";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Leads whenever this instance is elected, and returns at the shutdown.
pub(crate) async fn campaign(locks: Locks, accounts: Accounts) -> anyhow::Result<()> {
    // With a `tracing` subscriber, the library would log the errors.
    let work = |term| lead(term, &accounts).inspect_err(|error| eprintln!("no longer leads: {error:#}"));
    Ok(locks.election("welcome").keep_running(work).await?)
}

async fn lead(term: Term, accounts: &Accounts) -> anyhow::Result<()> {
    // Another instance may have led meanwhile. This read also refuses its late writes.
    let mut welcomed = u32::try_from(accounts.read(WELCOMED, term.epoch()).await?)?;

    loop {
        let customer = welcomed + 1;
        if !accounts.exists(&key(customer)).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }

        // The mail and its record are one step, so a deploy cannot come between them. A crash still
        // can, and the next leader then repeats this mail.
        let step = term.long_step(STEP).await?;
        mail::send(&format!("welcome, customer {customer}")).await?;
        accounts.write(&[(WELCOMED, term.epoch(), customer.into())]).await?;
        step.done();

        welcomed = customer;
    }
}
