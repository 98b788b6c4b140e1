//! The load on nodes that have a capacity.

use std::sync::Arc;
use std::time::Duration;

use redlock::{Instant, LockName};

use super::Scene;
use crate::capacity::LimitedNode;
use crate::simulation::event::Event;

const BURST_PREFIX: &str = "burst-";
/// The names of all bursts of a run, which limit its cost.
const MAX_NAMES: usize = 130;
/// A longer queue makes a node unhealthy.
const SHORT_QUEUE: Duration = Duration::from_millis(4);
/// The share of its capacity up to which a node can carry renewals.
const RENEWAL_SHARE: f64 = 0.25;
/// A node must answer this many requests of each busy client within a node timeout.
const FIRST_WINDOW: f64 = 32.0;
/// A name of a burst leaves at most an acquire, a raise and a release behind.
const REQUESTS_PER_NAME: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Load {
    /// By node; empty if the capacities are unlimited.
    pub(crate) servers: Vec<Arc<LimitedNode>>,
    /// By node: the latest time at which it could not carry the renewals of all held locks.
    overbooked: Vec<Option<Instant>>,
    names: usize,
    bursts: u32,
    open_bursts: usize,
    /// The time by which the slowest node can have run the requests of all bursts that have ended.
    drained: Option<Instant>,
    /// The periods in which a process has made many calls at once: the process, and the end if
    /// there is one.
    crowds: Vec<(usize, Option<Instant>)>,
}

impl Load {
    /// Returns new names, unless the run has had enough.
    pub(crate) fn begin_burst(&mut self, size: usize) -> Option<Vec<LockName>> {
        if self.names + size > MAX_NAMES {
            return None;
        }
        self.bursts += 1;
        self.open_bursts += 1;
        self.names += size;
        let name = |index| LockName::new(format!("{BURST_PREFIX}{index}")).expect("a valid name");
        Some((self.names - size..self.names).map(name).collect())
    }

    pub(crate) fn is_of_burst(name: &LockName) -> bool {
        name.as_bytes().starts_with(BURST_PREFIX.as_bytes())
    }

    /// Whether a burst or its backlog may have lasted until `time`.
    pub(crate) fn lasted_until(&self, time: Instant) -> bool {
        self.open_bursts > 0 || self.drained >= Some(time)
    }

    pub(crate) fn begin_crowd(&mut self, process: usize) -> usize {
        self.crowds.push((process, None));
        self.crowds.len() - 1
    }

    pub(crate) fn end_crowd(&mut self, crowd: usize, now: Instant) {
        self.crowds[crowd].1 = Some(now);
    }

    /// Whether a process has made many calls at once since then.
    pub(crate) fn crowded(&self, process: usize, since: Instant) -> bool {
        self.crowds.iter().any(|&(own, end)| own == process && end.is_none_or(|end| end >= since))
    }

    pub(crate) fn could_carry_renewals(&self, node: usize, since: Instant) -> bool {
        self.overbooked.get(node).is_some_and(|latest| *latest < Some(since))
    }
}

impl Scene {
    pub(crate) fn end_burst(&mut self, size: usize) {
        let slowest = *self.setting.capacities.iter().min().expect("bursts need capacities");
        let work = Duration::from_secs(size as u64) * REQUESTS_PER_NAME / slowest;
        self.load.open_bursts -= 1;
        self.load.drained = Some(self.load.drained.map_or(self.now, |at| at.max(self.now)) + work);
    }

    /// Records which nodes are congested or overbooked. During a burst, requests also wait in the
    /// client.
    pub(crate) fn measure_load(&mut self, event: &Event<'_>) {
        for (node, server) in self.load.servers.iter().enumerate() {
            let backlog = server.backlog();
            if backlog > SHORT_QUEUE || self.load.lasted_until(self.now) {
                self.health.congested[node] = self.now + backlog + SHORT_QUEUE;
            }
        }
        if let Event::Tick = event
            && !self.load.servers.is_empty()
        {
            let held = self.open_holds().filter(|(_, hold)| hold.let_go.is_none());
            let renewals: f64 = held.map(|(_, hold)| 3.0 / self.request_of(hold).ttl.as_secs_f64()).sum();
            let timeouts = self.setting.clients.iter().map(|client| client.node_timeout_for(Duration::ZERO));
            // All other tasks together count as half a burst.
            let windows = FIRST_WINDOW * (f64::from(self.load.bursts) + 0.5);
            let needed =
                (renewals / RENEWAL_SHARE).max(windows / timeouts.min().unwrap_or_default().as_secs_f64());
            self.load.overbooked.resize(self.load.servers.len(), None);
            for (latest, &capacity) in self.load.overbooked.iter_mut().zip(&self.setting.capacities) {
                if needed > f64::from(capacity) {
                    *latest = Some(self.now);
                }
            }
        }
    }
}
