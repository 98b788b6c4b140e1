//! A leader and a quiet lock, in the overloaded process and in another one.

use std::time::Duration;

use futures::future::try_join_all;
use redlock::{Leadership, Locks};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::Result;
use crate::lines::{JsonProcess, orders, say};

pub(super) const LEADER_TTL: Duration = Duration::from_secs(2);
/// The default for [`LEADER_TTL`] would be too short for distant nodes.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_millis(500);
const QUIET_WAIT: Duration = Duration::from_secs(2);
const QUIET_INTERVAL: Duration = Duration::from_millis(20);

/// The arguments of the other process.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The servers
    pub urls: Vec<String>,
}

/// The results of one process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Seen {
    /// 1 if the leader has lost its lock.
    pub(super) lost: usize,
    pub(super) calls: usize,
    pub(super) failed: usize,
}

/// Both bystanders, while they run.
pub(super) struct Bystanders {
    stop: oneshot::Sender<()>,
    same: JoinHandle<Result<Seen>>,
    other: JsonProcess,
}

impl Bystanders {
    /// Returns when both lead.
    pub(super) fn start(runtime: &Runtime, locks: &Locks, urls: &[String]) -> Result<Self> {
        let mut other = JsonProcess::start_self(&["overload-bystander"], urls)?;
        other.reply::<()>()?;
        let (stop, stopped) = oneshot::channel();
        let leadership = runtime.block_on(lead(locks))?;
        Ok(Self { stop, same: runtime.spawn(watch(locks.clone(), leadership, stopped)), other })
    }

    /// Returns the results of this process, and of the other one.
    pub(super) fn stop(mut self, runtime: &Runtime) -> Result<[Seen; 2]> {
        drop(self.stop);
        self.other.tell(&())?;
        Ok([runtime.block_on(self.same)??, self.other.reply()?])
    }
}

/// Runs the other process. It says when it leads, and says its results after the first line on
/// stdin.
pub fn run(options: &Options) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let locks = Locks::builder().nodes(&options.urls).node_timeout(NODE_TIMEOUT).build().await?;
        let leadership = lead(&locks).await?;
        say(&())?;
        say(&watch(locks, leadership, orders().recv()).await?)
    })
}

async fn lead(locks: &Locks) -> Result<Leadership> {
    Ok(locks.election(format!("leader:{}", std::process::id())).ttl(LEADER_TTL).campaign().await?)
}

async fn watch(locks: Locks, mut leadership: Leadership, stopped: impl Future) -> Result<Seen> {
    let mut stopped = std::pin::pin!(stopped);
    let mut calls = Vec::new();
    loop {
        // A name for each call, so that a slow call holds up no other.
        let lock =
            locks.lock(format!("quiet:{}:{}", std::process::id(), calls.len())).wait_at_most(QUIET_WAIT);
        calls.push(tokio::spawn(lock.run(|_| async {})));
        if tokio::time::timeout(QUIET_INTERVAL, &mut stopped).await.is_ok() {
            break;
        }
    }
    let calls = try_join_all(calls).await?;
    let lost = usize::from(!leadership.term().is_valid());
    // A lost leadership cannot be resigned, and is counted.
    let _ = leadership.resign().await;
    let failed = calls.iter().filter(|call| call.is_err()).count();
    Ok(Seen { lost, calls: calls.len(), failed })
}
