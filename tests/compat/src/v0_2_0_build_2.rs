//! Behaviour that programs rely on since the fourth release, b72ec48.

use std::sync::atomic::{AtomicU64, Ordering};

use redlock::node::wrapper::NodeWrapper;
use redlock::node::{AcquireRequest, Node, NodeFuture, Reply};

use super::*;

#[derive(Debug)]
struct Counted(Arc<dyn Node>, AtomicU64);

impl NodeWrapper for Counted {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.clone().acquire(request)
    }
}

/// The wrapper forwards the optional methods for periods.
pub async fn retried_job() -> Outcome {
    let node = Locks::builder().memory().build().await?.nodes()[0].clone();
    let counted = Arc::new(Counted(node, AtomicU64::new(0)));
    let locks = Locks::builder().node(counted.clone()).holder_pid(7).build().await?;
    let job = locks.lock("nightly").once_per(3_600 * SECOND);
    let failed = job.acquire().await?;
    let period = locks.period("nightly").await?.ok_or("no period is running")?;
    assert_eq!(period.started_by.ok_or("the start is not described")?.pid, Some(7));
    failed.give_back_period().await?;
    failed.release().await?;
    job.acquire().await?.release().await?;
    assert!(!job.acquire().await.unwrap_err().is_overloaded());
    assert!(counted.1.load(Ordering::Relaxed) >= 2);
    Ok(())
}

pub async fn stalled_leader() -> Outcome {
    let locks = Locks::builder().memory().build().await?;
    let election = locks.election("boss").priority(7).heartbeat_timeout(SECOND);
    assert_eq!(election.why_priority_is_ignored(), None);
    let leading = election.run(|term| async move {
        term.heartbeat();
        ControlFlow::Break(term.stop_requested().await)
    });
    assert_eq!(leading.await?, Some(StopReason::Stalled));
    Ok(())
}
