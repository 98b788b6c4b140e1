//! Waits for nodes that are still connecting, if their votes could change a failed round.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

use super::Driver;
use crate::engine::report::{NodeReport, NodeVote};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Identity, NodeError, NodeErrorKind, RefusalReason};

/// A node that is not usable after this time counts as down.
const MAX_WAIT: Duration = Duration::from_secs(2);
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// Backends ping idle connections more often than this. A longer silence means that this process was frozen.
const MAX_IDLE: Duration = Duration::from_secs(10);

/// The nodes that were waited for in vain and have not replied since, a bit each. An outage so delays
/// callers only at its start.
#[derive(Debug, Default)]
pub(super) struct Outages(AtomicU64);

impl Outages {
    fn begin(&self, node: usize) {
        self.0.fetch_or(1 << node, Ordering::Relaxed);
    }

    pub(super) fn end(&self, node: usize) {
        // This runs for every vote, and a read is cheaper than a write.
        if self.contains(node) {
            self.0.fetch_and(!(1 << node), Ordering::Relaxed);
        }
    }

    fn contains(&self, node: usize) -> bool {
        self.0.load(Ordering::Relaxed) & (1 << node) != 0
    }
}

impl Driver {
    /// Waits for the nodes that gave no vote because they are connecting or being checked. Returns whether a
    /// quorum is usable then, so that another round is worthwhile. Returns at once if they cannot make one.
    pub(crate) fn await_connections<'a>(
        &'a self,
        round: &'a [NodeReport],
        give_up_at: Option<Instant>,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let limit = self.env.now().saturating_add(MAX_WAIT);
            let candidates =
                round.iter().enumerate().filter(|(node, report)| self.may_vote(*node, &report.vote));
            let mut waits: FuturesUnordered<_> =
                candidates.map(|(node, _)| self.await_connection(node, limit, give_up_at)).collect();
            let mut connected = Vec::new();
            while connected.len() + waits.len() >= self.quorum.size() {
                let Some(node) = waits.next().await else { break };
                connected.extend(node);
                if self.count_granting(&connected) >= self.quorum.size() {
                    return true;
                }
            }
            false
        })
    }

    /// Whether a node that has replied so may vote in a moment.
    fn may_vote(&self, node: usize, vote: &NodeVote) -> bool {
        let error = match vote {
            NodeVote::Refused(refusal) => return refusal.reason != RefusalReason::Quarantined,
            NodeVote::Granted | NodeVote::Pending => return !self.outages.contains(node),
            NodeVote::Failed(error) => error,
        };
        let was_idle = || {
            let last = self.nodes[node].clock();
            last.is_some_and(|last| self.env.now().saturating_since(last.taken) > MAX_IDLE)
        };
        match error.kind {
            _ if self.outages.contains(node) => false,
            // A firewall may have dropped the connection without telling either end.
            NodeErrorKind::Timeout => was_idle(),
            // The first clock that is read after a pause cannot be compared with others yet.
            NodeErrorKind::Clock => true,
            _ => may_be_connecting(error),
        }
    }

    /// Probes a node until it is usable, and returns it. `None` if it is down, or time has run out.
    async fn await_connection(
        &self,
        node: usize,
        limit: Instant,
        give_up_at: Option<Instant>,
    ) -> Option<usize> {
        let deadline = give_up_at.map_or(limit, |at| at.min(limit));
        let mut pause = MIN_PAUSE;
        while self.env.now() < deadline && !self.latecomers.is_rejected(node) {
            match self.survey([node], deadline.saturating_since(self.env.now())).await.pop()?.1 {
                Ok(_) if self.latecomers.contains(node) => self.latecomers.knock(),
                Ok(identity) if self.is_current(node, &identity) => return Some(node),
                Err(error) if !may_be_connecting(&error) => break,
                Ok(_) | Err(_) => {}
            }
            self.env.sleep_until(self.env.now().saturating_add(pause).min(deadline)).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
        if self.env.now() >= limit {
            self.outages.begin(node);
        }
        None
    }

    /// Whether the probe has confirmed the known marker of a node. A node with another one reports no ceiling.
    pub(crate) fn is_current(&self, node: usize, probed: &Identity) -> bool {
        match self.nodes[node].standing() {
            MemoryStatus::Unguarded => true,
            MemoryStatus::Unknown => false,
            MemoryStatus::Marked(_) | MemoryStatus::Unmarked(_) => probed.ceiling.is_some(),
        }
    }

    /// Counts those of the nodes whose markers and clocks let them grant.
    fn count_granting(&self, nodes: &[usize]) -> usize {
        let Some(health) = &self.health else { return nodes.len() };
        let obstacles = health.obstacles(&self.nodes, self.env.now());
        nodes.iter().filter(|&&node| obstacles.iter().all(|one| one.node != self.addresses[node])).count()
    }
}

fn may_be_connecting(error: &NodeError) -> bool {
    use NodeErrorKind::{Disconnected, NotReady, Unreachable};
    error.kind == NotReady
        || (matches!(error.kind, Disconnected | Unreachable) && !error.is_connection_refused())
}
