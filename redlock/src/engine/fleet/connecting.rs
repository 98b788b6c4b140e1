//! Waits for nodes that are connecting, if their votes could change a failed round.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use crate::engine::deadline::before;
use crate::engine::fleet::Driver;
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Identity, Node, NodeError, NodeErrorKind, NodeFuture, RefusalReason};
use crate::protocol::{NodeMask, Quorum};

/// A node that is not usable after this time counts as down.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// How long to wait for a node that refused the last connection attempt. This is enough time to
/// reconnect if the server is back. The wait is also capped at an eighth of the lock's TTL.
const MAX_WAIT_IF_REFUSED: Duration = Duration::from_millis(750);
/// The first pause between two probes of a node. Each further one is twice as long.
const MIN_PAUSE: Duration = Duration::from_millis(2);
/// The longest pause between two probes of a node.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// How often a node is probed while failed renewals are waiting for it to return.
const RETURN_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum timeout of each probe that checks whether a node is back.
const RETURN_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// After this long without a reply from a node, assume that this process was frozen. Backends ping
/// idle connections more often than that.
const MAX_IDLE: Duration = Duration::from_secs(10);

/// One bit for each node that failed to connect in time and has not replied since. Callers do not
/// wait for such nodes again, so an outage only delays the first ones.
#[derive(Debug, Default)]
pub(super) struct Outages(AtomicU64);

impl Outages {
    fn begin(&self, node: usize) {
        self.0.fetch_or(1 << node, Ordering::Relaxed);
    }

    pub(super) fn end(&self, node: usize) {
        // Check before writing, because this runs for every vote and a read is cheaper.
        if self.contains(node) {
            self.0.fetch_and(!(1 << node), Ordering::Relaxed);
        }
    }

    fn contains(&self, node: usize) -> bool {
        self.0.load(Ordering::Relaxed) & (1 << node) != 0
    }
}

/// The outcome of waiting for one node.
enum Awaited {
    /// The node replies, and is vetted.
    Usable(usize),
    /// The node did not become usable within its time limit.
    TimedOut(usize),
    /// The node is not about to connect, or the caller's time has run out.
    Abandoned,
}

/// The nodes that were disconnected when this value was created. Nodes whose backend cannot report
/// a reconnect are left out.
pub(crate) struct Disconnected {
    quorum: Quorum,
    attempts: FuturesUnordered<NodeFuture<()>>,
}

impl Disconnected {
    /// Whether the nodes that are still disconnected are enough to prevent a quorum.
    pub(crate) fn block_quorum(&self) -> bool {
        self.quorum.blocked_by(self.attempts.len())
    }

    /// Waits until at least one node has reconnected, and those still disconnected no longer
    /// prevent a quorum. Requests early reconnects meanwhile. Never completes if no node was
    /// disconnected.
    pub(crate) async fn until_reconnected(mut self) {
        while let Some(outcome) = self.attempts.next().await {
            if outcome.is_ok() && !self.block_quorum() {
                return;
            }
        }
        std::future::pending().await
    }
}

impl Driver {
    /// Asks each disconnected node to try reconnecting early.
    pub(crate) fn hasten_connections(&self) {
        if self.is_forked() {
            return;
        }

        for node in &self.nodes {
            // Calling `reconnect` is enough to request the attempt, so its future can be dropped.
            drop(node.reconnect());
        }
    }

    /// Like [`hasten_connections`](Self::hasten_connections), and returns the disconnected nodes.
    pub(crate) fn disconnected(&self) -> Disconnected {
        let attempts = FuturesUnordered::new();
        for node in &self.nodes {
            if let Some(attempt) = pending_attempt(&**node) {
                attempts.push(attempt);
            }
        }

        Disconnected { quorum: self.quorum, attempts }
    }

    /// The nodes that have failed in this round, and had no connection. A node that is only slow is
    /// not among them.
    pub(crate) fn absent_from(&self, round: &[NodeReport]) -> NodeMask {
        let mut absent = NodeMask::default();
        for (node, report) in round.iter().enumerate() {
            let NodeVote::Failed(error) = &report.vote else { continue };
            let was_cut_off = matches!(error.kind, NodeErrorKind::Disconnected | NodeErrorKind::Unreachable);
            if was_cut_off || pending_attempt(&*self.nodes[node]).is_some() {
                absent.insert(node);
            }
        }
        absent
    }

    /// Waits until a quorum of nodes has replied, including at least one of the `absent` nodes.
    pub(crate) async fn await_return(self: Arc<Self>, absent: NodeMask) {
        let mut waits: FuturesUnordered<_> =
            (0..self.nodes.len()).map(|node| self.await_reply(node).boxed()).collect();

        let mut replies = 0;
        let mut has_returned = false;
        while let Some(node) = waits.next().await {
            replies += 1;
            has_returned |= absent.contains(node);
            if has_returned && replies >= self.quorum.size() {
                return;
            }
        }
    }

    /// Probes a node until it replies, and returns its index. Probing also works with stores that
    /// do not report reconnects.
    async fn await_reply(&self, node: usize) -> usize {
        loop {
            let probe_at = self.env.now().saturating_add(RETURN_PROBE_INTERVAL);
            before(&*self.env, Some(probe_at), self.disconnected().until_reconnected()).await;

            let probed = self.probe_each([node], self.check_timeout(RETURN_PROBE_TIMEOUT)).await;
            if matches!(probed[..], [(_, Ok(_))]) {
                return node;
            }
        }
    }

    /// Waits for nodes that could not vote because they are connecting or being checked. Returns
    /// whether a quorum is usable afterwards, which makes another round worthwhile. Returns
    /// immediately if those nodes could not complete a quorum.
    pub(crate) fn await_connections<'a>(
        &'a self,
        round: &'a [NodeReport],
        ttl: Duration,
        give_up_at: Option<Instant>,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let started = self.env.now();
            self.hasten_connections();

            // Also probe the nodes that did vote, because the loop below needs successful probes
            // from a full quorum.
            let mut waits = FuturesUnordered::new();
            for (node, report) in round.iter().enumerate() {
                if self.may_vote(node, &report.vote, ttl) {
                    waits.push(self.await_connection(node, started, ttl, give_up_at));
                }
            }

            let mut connected = Vec::new();
            let mut absent = Vec::new();
            while connected.len() + waits.len() >= self.quorum.size() {
                match waits.next().await {
                    Some(Awaited::Usable(node)) => connected.push(node),
                    Some(Awaited::TimedOut(node)) => absent.push(node),
                    Some(Awaited::Abandoned) => {}
                    None => break,
                }
                if self.count_granting(&connected) >= self.quorum.size() {
                    return true;
                }
            }

            // Mark the nodes that timed out as down, so that later callers do not wait for them.
            // This is only done when no quorum was reached. Otherwise the next caller would not
            // wait for a node that is just restarting.
            for node in absent {
                self.outages.begin(node);
            }
            false
        })
    }

    /// Whether a node that gave this reply may be able to vote soon.
    fn may_vote(&self, node: usize, vote: &NodeVote, ttl: Duration) -> bool {
        let error = match vote {
            // A refusal proves that the connection works, but a quarantined node still cannot
            // grant.
            NodeVote::Refused(refusal) => return refusal.reason != RefusalReason::Quarantined,
            NodeVote::Granted | NodeVote::Pending => return !self.outages.contains(node),
            NodeVote::Failed(error) => error,
        };
        if self.outages.contains(node) {
            return false;
        }

        match error.kind {
            // Wait after a timeout only if the connection was idle, because a firewall may have
            // silently dropped it.
            NodeErrorKind::Timeout => self.was_idle(node),
            // Wait, because a clock error may clear soon. For example, after this process was
            // paused, the first node to reply is distrusted until other nodes have reported their
            // time too.
            NodeErrorKind::Clock => true,
            _ => self.max_wait_after(node, error, ttl).is_some(),
        }
    }

    /// Whether the node last reported its time more than [`MAX_IDLE`] ago, which suggests an idle
    /// connection.
    fn was_idle(&self, node: usize) -> bool {
        let Some(reading) = self.nodes[node].clock() else { return false };
        self.env.now().saturating_since(reading.taken) > MAX_IDLE
    }

    /// The time to wait for a node after this error. `None` if it is not about to connect. Also
    /// asks the node to reconnect early.
    fn max_wait_after(&self, node: usize, error: &NodeError, ttl: Duration) -> Option<Duration> {
        use NodeErrorKind::{Disconnected, NotReady, Unreachable};
        let attempts_early = self.nodes[node].reconnect().is_some();
        match error.kind {
            Disconnected | Unreachable if error.cause.has_refusal() => {
                attempts_early.then_some(MAX_WAIT_IF_REFUSED.min(ttl / 8))
            }
            Disconnected | Unreachable | NotReady => Some(MAX_WAIT),
            _ => None,
        }
    }

    /// Probes a node until it is usable. Gives up at the node's own time limit, or at the caller's
    /// `give_up_at`.
    async fn await_connection(
        &self,
        node: usize,
        started: Instant,
        ttl: Duration,
        give_up_at: Option<Instant>,
    ) -> Awaited {
        let mut limit = started.saturating_add(MAX_WAIT);
        let mut pause = MIN_PAUSE;

        while self.env.now() < earlier(limit, give_up_at) && !self.checks.is_unfit(node) {
            let timeout = earlier(limit, give_up_at).saturating_since(self.env.now());
            let Some((_, probed)) = self.probe_each([node], timeout).await.pop() else { break };
            match probed {
                Ok(_) if !self.is_vetted(node) => self.checks.request(node),
                Ok(identity) if self.is_current(node, &identity) => return Awaited::Usable(node),
                // The backend has yet to read the current marker.
                Ok(_) => {}
                Err(error) => {
                    let Some(wait) = self.max_wait_after(node, &error, ttl) else { break };
                    limit = started.saturating_add(wait);
                }
            }

            let next_probe = self.env.now().saturating_add(pause);
            self.env.sleep_until(next_probe.min(earlier(limit, give_up_at))).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }

        if self.env.now() >= limit { Awaited::TimedOut(node) } else { Awaited::Abandoned }
    }

    /// Whether the probe confirmed that our cached copy of the node's marker is up to date. A probe
    /// includes the counter bound (`ceiling`) only in that case. Always true for a node without the
    /// restart guard, which has no marker.
    pub(crate) fn is_current(&self, node: usize, probed: &Identity) -> bool {
        match self.nodes[node].memory_status() {
            MemoryStatus::Unguarded => true,
            MemoryStatus::Unknown => false,
            MemoryStatus::Marked(_) | MemoryStatus::Unmarked(_) => probed.ceiling.is_some(),
        }
    }

    /// Counts how many of these nodes may grant, given their markers and clocks.
    fn count_granting(&self, nodes: &[usize]) -> usize {
        let Some(restart_guard) = &self.restart_guard else { return nodes.len() };
        let obstacles = restart_guard.obstacles(&self.nodes, &*self.env);
        nodes.iter().filter(|&&node| obstacles.iter().all(|one| one.node != self.addresses[node])).count()
    }
}

/// Asks the node to reconnect early, and returns the pending attempt. `None` if it is already
/// connected or cannot report reconnects.
fn pending_attempt(node: &dyn Node) -> Option<NodeFuture<()>> {
    let mut attempt = node.reconnect()?;
    let is_pending = (&mut attempt).now_or_never().is_none();
    is_pending.then_some(attempt)
}

/// The limit that comes first.
fn earlier(limit: Instant, give_up_at: Option<Instant>) -> Instant {
    give_up_at.map_or(limit, |at| at.min(limit))
}
