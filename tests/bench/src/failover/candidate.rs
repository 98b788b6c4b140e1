//! A candidate in a process of its own: it leads whenever it can, and says on stdout when it began
//! and stopped.
//!
//! Each message is a line of JSON. Times are those of the machine's clock, which all processes
//! share.

use std::ops::ControlFlow;
use std::time::Duration;

use redlock::{Election, Instant, Locks};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::Result;
use crate::lines::{orders, say};

/// What such a process is started with.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The TTL of the leadership
    #[arg(long, value_parser = humantime::parse_duration)]
    pub ttl: Duration,
    /// The servers
    pub urls: Vec<String>,
}

/// The name of the only election on each fleet.
pub(super) const NAME: &str = "failover";

/// An order for the candidate.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Order {
    /// Resigns, and does not campaign until `Stand`.
    StandBack,
    Stand,
}

/// A report of the candidate.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Event {
    Ready,
    Resigns { at: u64 },
    Leads { at: u64, epoch: u64 },
    Stopped { at: u64, epoch: u64 },
}

pub fn run(options: &Options) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(serve(options))
}

async fn serve(options: &Options) -> Result<()> {
    let builder = Locks::builder().nodes(&options.urls).ttl(options.ttl).max_ttl(options.ttl);
    let locks = builder.build().await?;
    let election = locks.election(NAME);
    say(&Event::Ready)?;
    let leads = election.run(|term| async move {
        let epoch = term.epoch().get();
        // Dropped with the work, in whatever way that ends.
        let _stopped = Stopped { epoch };
        let _ = say(&Event::Leads { at: now(), epoch });
        term.stop_requested().await;
        ControlFlow::<()>::Continue(())
    });
    tokio::select! {
        ended = leads => drop(ended?),
        obeyed = obey(&election, orders()) => obeyed?,
    }
    Ok(())
}

async fn obey(election: &Election, mut orders: mpsc::UnboundedReceiver<String>) -> Result<()> {
    while let Some(line) = orders.recv().await {
        match serde_json::from_str(&line)? {
            Order::StandBack => {
                say(&Event::Resigns { at: now() })?;
                election.set_eligible(false);
            }
            Order::Stand => election.set_eligible(true),
        }
    }
    Ok(())
}

struct Stopped {
    epoch: u64,
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // The reader may be gone.
        let _ = say(&Event::Stopped { at: now(), epoch: self.epoch });
    }
}

fn now() -> u64 {
    Instant::now().as_nanos()
}
