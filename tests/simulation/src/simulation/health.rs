//! Records when connections, nodes and clients were free of faults. Promises of progress depend on
//! that.

use std::collections::VecDeque;
use std::time::Duration;

use redlock::Instant;
use redlock::node::{NodeSetConfig, Stage};

use super::call::Call;
use super::scene::Scene;

/// The time that a running process may need to notice that a fault is over: one probe that times
/// out, and the pause before the next one. A process that starts after the fault gets no such time.
pub(crate) const RECOVERY: Duration = Duration::from_millis(2_100);

/// Once the nodes have been healthy for this long, a call that has waited through a fault is served
/// like a new one.
pub(crate) const WAITER_RECOVERY: Duration = Duration::from_secs(15);

/// The interval at which a process checks a server that evicts keys.
const EVICTION_CHECKS: Duration = Duration::from_secs(5);

/// The longest round trip of a connection without faults.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_millis(30);

/// The state of the connection between one client and one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// Every request gets its reply within [`MAX_ROUND_TRIP`].
    Good,
    /// Some messages are lost or late.
    Lossy,
    /// No new request gets a reply.
    Cut,
}

#[derive(Debug)]
pub(crate) struct Health {
    /// By client and node: the state, and when it began.
    links: Vec<Vec<(Link, Instant)>>,
    /// By client and node: the time until which a late request holds up the connection.
    held_up: Vec<Vec<Instant>>,
    /// By client and node: the delays of the next probes.
    late_probes: Vec<Vec<VecDeque<Duration>>>,
    /// By node: the time until which requests may wait in a queue.
    pub(crate) congested: Vec<Instant>,
    /// By node: whether it may grant, and since when that is so.
    admitted: Vec<(bool, Instant)>,
    /// By node: the latest time at which it lost its data or its admission.
    pub(crate) lost: Vec<Instant>,
    /// By node: the number and stage of the node set in its latest marker.
    stages: Vec<(u64, Stage)>,
    /// The latest time at which an address moved, or a node entered another stage.
    pub(crate) reconfigured: Instant,
    /// By node: whether [`Scene::is_outvoted`] applies, and since when that is so.
    outvoted: Vec<(bool, Instant)>,
}

impl Health {
    pub(crate) fn new(clients: usize, nodes: usize, now: Instant) -> Self {
        Self {
            links: vec![vec![(Link::Good, now); nodes]; clients],
            held_up: vec![vec![now; nodes]; clients],
            late_probes: vec![vec![VecDeque::new(); nodes]; clients],
            congested: vec![now; nodes],
            admitted: vec![(false, now); nodes],
            lost: vec![now; nodes],
            stages: vec![(0, Stage::Settled); nodes],
            reconfigured: now,
            outvoted: vec![(false, now); nodes],
        }
    }

    pub(crate) fn set_link(&mut self, client: usize, node: usize, link: Link, now: Instant) {
        if self.links[client][node].0 != link {
            self.links[client][node] = (link, now);
        }
    }

    /// Records a fault without a duration, such as a reset.
    pub(crate) fn interrupt(&mut self, client: usize, node: usize, now: Instant) {
        self.links[client][node].1 = now;
    }

    pub(crate) fn delay_probe(&mut self, client: usize, node: usize, delay: Duration, now: Instant) {
        self.late_probes[client][node].push_back(delay);
        self.hold_up(client, node, now + delay);
    }

    /// A delay begins with its probe, which may be sent much later.
    pub(crate) fn on_probe(&mut self, client: usize, node: usize, now: Instant) {
        if let Some(delay) = self.late_probes[client][node].pop_front() {
            self.hold_up(client, node, now + delay);
        }
    }

    pub(crate) fn hold_up(&mut self, client: usize, node: usize, until: Instant) {
        self.held_up[client][node] = self.held_up[client][node].max(until);
    }

    pub(crate) fn set_admitted(&mut self, node: usize, is_admitted: bool, now: Instant) {
        self.admitted[node] = (is_admitted, now);
    }

    pub(crate) fn set_stage(&mut self, node: usize, config: NodeSetConfig, now: Instant) {
        let stage = (config.epoch, config.stage);
        if std::mem::replace(&mut self.stages[node], stage) != stage {
            self.reconfigured = now;
        }
    }

    /// Whether the connection has been in this state from `since` until now.
    pub(crate) fn link_was(&self, client: usize, node: usize, link: Link, since: Instant) -> bool {
        self.network_was(client, node, link, since) && (link != Link::Good || self.congested[node] <= since)
    }

    /// The same, whatever the load.
    fn network_was(&self, client: usize, node: usize, link: Link, since: Instant) -> bool {
        let (state, began) = self.links[client][node];
        state == link && began <= since && (link != Link::Good || self.held_up[client][node] <= since)
    }

    pub(crate) fn was_outvoted(&self, node: usize, since: Instant) -> bool {
        let (is_outvoted, changed) = self.outvoted[node];
        is_outvoted || changed > since
    }

    /// Whether the node was allowed to grant at some time from `since` until now.
    pub(crate) fn was_ever_admitted(&self, node: usize, since: Instant) -> bool {
        let (is_admitted, changed) = self.admitted[node];
        is_admitted || changed >= since
    }
}

impl Scene {
    /// Records the nodes that are outvoted, after a marker has changed.
    pub(crate) fn update_outvoted(&mut self) {
        for node in self.nodes() {
            let is_outvoted = self.is_outvoted(node);
            if self.health.outvoted[node].0 != is_outvoted {
                self.health.outvoted[node] = (is_outvoted, self.now);
            }
        }
    }

    /// Whether the client has run without a pause from `since` until now.
    pub(crate) fn had_cpu(&self, client: usize, since: Instant) -> bool {
        self.paused[client] <= since && !self.crashed[client]
    }

    /// Whether nothing has kept the process from using the node from `since` until now.
    pub(crate) fn is_healthy(&self, id: usize, node: usize, since: Instant) -> bool {
        self.is_faultless(id, node, since) && self.health.congested[node] <= self.with_recovery(id, since)
    }

    /// The same, but the node may have been saturated.
    pub(crate) fn is_faultless(&self, id: usize, node: usize, since: Instant) -> bool {
        let (process, since) = (&self.processes[id], self.with_recovery(id, since));
        let (is_admitted, changed) = self.health.admitted[node];

        // A process that has seen a server evict waits for the evicted locks from its next check on.
        let eviction_wait = EVICTION_CHECKS + self.setting.longest_ttl;
        let eviction_since = since.saturating_sub(eviction_wait).max(process.started.min(since));

        self.setting.tracks_health
            && !self.health.was_outvoted(node, since)
            && is_admitted
            && changed <= since
            && self.had_cpu(process.client, since)
            && self.health.network_was(process.client, node, Link::Good, since)
            && self.has_right_clock(node)
            && !self.has_evicted(node, eviction_since)
            && (self.setting.procedures.is_empty()
                || (self.has_steady_list(id, since)
                    && self.serves(node, &process.list)
                    && self.members_of(id).contains(&node)))
    }

    /// The time from which a process must have met no fault, to be unaffected from `since` on.
    pub(crate) fn with_recovery(&self, process: usize, since: Instant) -> Instant {
        // The wait for the locks of an old fleet begins when the process sees the new one.
        let wait = if self.saw_switch(process) { self.setting.longest_ttl } else { Duration::ZERO };
        since.saturating_sub(RECOVERY + wait).max(self.processes[process].started.min(since))
    }

    /// Whether the call was always polled, and met no fault but a node that is down for everybody.
    pub(crate) fn is_undisturbed(&self, call: &Call) -> bool {
        self.is_undisturbed_since(call, call.began)
    }

    /// The same, but ignores the faults from which a waiter must have recovered by now.
    pub(crate) fn has_recovered(&self, call: &Call) -> bool {
        self.is_undisturbed_since(call, self.faults_count_from(call))
    }

    /// The time from which a fault excuses a waiting call. Each check of health adds [`RECOVERY`]
    /// to that period.
    pub(crate) fn faults_count_from(&self, call: &Call) -> Instant {
        call.began.max(self.now.saturating_sub(WAITER_RECOVERY - RECOVERY))
    }

    fn is_undisturbed_since(&self, call: &Call, since: Instant) -> bool {
        // Just after that node has died, rounds can fail because a slow node has not been validated
        // yet.
        let settled = since.saturating_sub(10 * MAX_ROUND_TRIP);
        let is_steady = |node| match self.setting.dead_node == Some(node) {
            true => self.health.link_was(call.client, node, Link::Cut, settled),
            false => self.is_healthy(call.process, node, since),
        };
        call.stalled_until.is_none()
            && self.members_of(call.process).into_iter().all(is_steady)
            && self.has_settled_list(call.process, call.began)
    }

    pub(crate) fn healthy_nodes(&self, process: usize, since: Instant) -> usize {
        self.nodes().filter(|&node| self.is_healthy(process, node, since)).count()
    }

    pub(crate) fn has_healthy_quorum(&self, process: usize, since: Instant) -> bool {
        self.healthy_nodes(process, since) >= self.quorum_of(process)
    }
}
