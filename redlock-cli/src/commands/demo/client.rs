//! One client of the lock: some contenders that share its connections.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::Node;
use redlock::{BuildError, FencingToken, Instant, Lock, Locks, ReleaseError};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinSet;

use super::counter::Counter;
use super::event::{Event, Hold};
use super::votes::CountedNode;
use super::without::Without;

/// The one lock that all contenders use.
const LOCK_NAME: &str = "demo";
/// How long to wait for the last releases. Killed nodes never confirm any.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

/// The task of one client's contenders.
#[derive(Debug, Clone)]
pub(super) struct Workload {
    pub(super) counter: Counter,
    /// The number of the first contender.
    pub(super) first: u32,
    pub(super) contenders: u32,
    /// Increments of each contender.
    pub(super) rounds: u32,
    pub(super) without: Without,
}

/// A connected client whose contenders have not begun yet.
pub(super) struct Client {
    workload: Workload,
    nodes: Vec<Arc<CountedNode>>,
    locks: Locks,
}

impl Client {
    pub(super) async fn connect(workload: Workload, nodes: Vec<Arc<dyn Node>>) -> Result<Self, BuildError> {
        let nodes: Vec<_> = nodes.into_iter().map(CountedNode::new).collect();

        // The demo's nodes are new and never restart, so a quarantine would only delay it.
        let mut builder = Locks::builder().restart_guard(false).protections(workload.without.protections());
        for node in &nodes {
            builder = builder.node(Arc::clone(node) as _);
        }

        Ok(Self { locks: builder.build().await?, workload, nodes })
    }

    /// Runs all contenders to their end, and reports what happens.
    pub(super) async fn contend(self, events: UnboundedSender<Event>) {
        let Self { workload, nodes, locks } = self;
        let mut contenders = JoinSet::new();
        for number in workload.first..workload.first.saturating_add(workload.contenders) {
            let contender = Contender {
                number,
                lock: (workload.without != Without::Lock).then(|| locks.lock(LOCK_NAME)),
                counter: workload.counter.clone(),
                pause: pause(number),
                events: events.clone(),
            };
            let rounds = workload.rounds;
            contenders.spawn(async move {
                if let Err(why) = contender.increment(rounds).await {
                    contender.report(Event::Failed(format!("contender {number}: {why}")));
                }
            });
        }

        while let Some(ended) = contenders.join_next().await {
            if let Err(panic) = ended {
                let _ = events.send(Event::Failed(format!("a contender ended early: {panic}")));
            }
        }

        // The shutdown comes first, so that late votes are counted.
        locks.shutdown(SHUTDOWN_TIMEOUT).await;
        for (index, node) in nodes.iter().enumerate() {
            let _ = events.send(Event::Votes(index, node.votes()));
        }
        let _ = events.send(Event::Done);
    }
}

struct Contender {
    number: u32,
    /// `None`: it increments without a lock.
    lock: Option<Lock>,
    counter: Counter,
    pause: Duration,
    events: UnboundedSender<Event>,
}

impl Contender {
    async fn increment(&self, rounds: u32) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        for _ in 0..rounds {
            let requested_at = Instant::now();
            let guard = match &self.lock {
                Some(lock) => Some(lock.acquire().await?),
                None => None,
            };

            let start = Instant::now();
            let token = guard.as_ref().and_then(|guard| guard.fencing_token()).map_or(0, FencingToken::get);
            self.report(Event::Holding { contender: self.number, token });
            let incremented = self.counter.increment(self.pause).await;
            let end = Instant::now();

            // The lock is released even after a failed increment.
            let released = match guard {
                Some(guard) => guard.release().await,
                None => Ok(()),
            };
            incremented?;

            let waited = start.saturating_since(requested_at);
            self.report(Event::Hold(Hold { contender: self.number, waited, start, end, token }));
            match released {
                // The lock was held to the end. Nodes that have not confirmed the release get it
                // again in the background.
                Ok(()) | Err(ReleaseError::Unconfirmed { .. }) => {}
                Err(lost) => return Err(lost.into()),
            }
        }
        Ok(())
    }

    fn report(&self, event: Event) {
        // The receiver is gone when the demo is over.
        let _ = self.events.send(event);
    }
}

/// Between 0 and 2 ms, and different for neighbours.
fn pause(number: u32) -> Duration {
    Duration::from_micros(u64::from(number) * 617 % 2_001)
}
