//! Monitors the nodes of one `Locks`: which nodes have lost their data, and which clocks are wrong.
//!
//! Pure code in `protocol::safety::{membership, restart, clocks}` decides what to do. This module does it, in one
//! background task. The task inspects the nodes regularly, and at once when a vote shows a problem.

mod clocks;
mod init;
mod quarantine;
mod roster;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::fleet::Driver;
use crate::engine::fleet::voting::health::{NodeHealth, known_states};
use crate::env::random_number;
use crate::id::{Incarnation, Instant, MemoryStatus};
use crate::node::{Identity, NodeError};
use crate::protocol::LostReason;
use crate::protocol::safety::membership::roster_to_spread;
use crate::protocol::safety::restart::{ObservedNode, Risk, Step};
use crate::telemetry::events;

/// Every node is asked for its identity this often, because votes do not show every problem.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Inspects the nodes of a driver, repairs their markers, and records their health.
pub(crate) struct NodeMonitor<'a> {
    driver: &'a Driver,
    pub(crate) health: &'a NodeHealth,
}

impl<'a> NodeMonitor<'a> {
    /// Returns `None` if the nodes need no guard.
    pub(crate) fn of(driver: &'a Driver) -> Option<Self> {
        Some(Self { driver, health: driver.health.as_ref()? })
    }

    /// Monitors the nodes in the background, if they need a guard.
    pub(crate) fn start(driver: &Arc<Driver>) {
        let monitored = Arc::clone(driver);
        driver.spawn_service(async move {
            if let Some(monitor) = NodeMonitor::of(&monitored) {
                monitor.run().await;
            }
        });
    }

    /// Inspects the nodes until it is closed.
    async fn run(&self) {
        loop {
            let has_problem = self.look().await;
            let share = if has_problem {
                self.health.guard.quarantine / 64
            } else {
                self.health.guard.quarantine / 8
            };
            let longest = if has_problem { Duration::from_millis(250) } else { Duration::from_secs(2) };
            let pause = share.clamp(Duration::from_millis(5), longest);
            // Shorten the pause by up to a quarter, so that clients do not look at the same time.
            let quarter = u64::try_from((pause / 4).as_nanos()).unwrap_or(u64::MAX).max(1);
            let pause = pause.saturating_sub(Duration::from_nanos(self.driver.env.jitter() % quarter));
            let timer = self.driver.env.sleep_until(self.driver.env.now().saturating_add(pause));
            tokio::select! {
                biased;
                () = self.health.wake.notified() => {
                    // Wait a moment, to handle the problems of many rounds in one inspection.
                    let moment = Duration::from_millis(1);
                    self.driver.env.sleep_until(self.driver.env.now().saturating_add(moment)).await;
                }
                () = timer => {}
            }
            if self.health.closed.load(Ordering::SeqCst) {
                return;
            }
        }
    }

    /// Lets the probes of the start serve the first inspection. `statuses` are those at the replies. The inspection repeats the
    /// probes unless all markers are unchanged since, and they and the rosters are in order.
    pub(crate) fn adopt_probes(
        &self,
        replies: &[Result<Identity, NodeError>],
        statuses: &[MemoryStatus],
        sent: Instant,
    ) {
        let mut replied = Vec::new();
        for (node, reply) in replies.iter().enumerate() {
            if let Ok(identity) = reply {
                self.driver.note_probe(node, identity, statuses[node], sent);
                replied.push(node);
            }
        }
        let seen = known_states(self.driver.nodes());
        let Some(judgement) = self.driver.judge(&seen) else { return };
        let mut state = self.health.state();
        let roster = roster_to_spread(&state.verdicts.list(&seen), &judgement);
        let is_in_order = |&node: &usize| {
            statuses[node] != MemoryStatus::Unknown
                && statuses[node] == seen[node].status
                && judgement.steps[node] == Step::Rest
                && !state.verdicts.needs_probe(node, seen[node].status)
                && !roster.as_ref().is_some_and(|roster| state.verdicts.roster(node).lacks(roster))
        };
        if replied.iter().all(is_in_order) {
            replied.iter().for_each(|&node| state.nodes[node].probed_at = Some(sent));
        }
    }

    fn timeout(&self) -> Duration {
        self.driver.check_timeout(Duration::from_millis(500)).min(self.health.guard.quarantine)
    }

    /// Inspects all nodes once, and does what is necessary. Returns whether there is a problem that needs
    /// another inspection soon.
    // RENAME: inspect
    pub(crate) fn look(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.health.usage.observe_markers(self.driver.nodes());
            let nodes = 0..self.health.guard.quorum.nodes();
            let before: Vec<MemoryStatus> = self.driver.nodes().iter().map(|node| node.standing()).collect();
            let timeout = self.timeout();
            let now = self.driver.env.now();
            let fresh = now.saturating_sub(self.health.guard.quarantine / 10);
            // Decide which quarantines are over before the nodes are probed: see `NodeTiming::was_due`.
            let needs_floor =
                |node: usize| self.health.guard.needs_floor(before[node], self.time_of(node, now));
            let quarantine_over: Vec<bool> = nodes.clone().map(needs_floor).collect();
            let is_at_risk = self.health.state().short_quarantines.end.is_some();
            let is_divided = self.health.state().verdicts.is_divided();
            let must_probe_all = is_at_risk
                || is_divided
                || self.health.state().clocks.any_moved()
                || quarantine_over.contains(&true);
            // A node that has never replied is left to `vetting`, so that it does not delay the start.
            let known: Vec<usize> =
                nodes.clone().filter(|&node| self.driver.checks.has_ever_passed(node)).collect();
            let due: Vec<usize> = {
                let mut state = self.health.state();
                let due = known.into_iter().filter(|&node| {
                    let is_fresh =
                        self.driver.nodes()[node].clock().is_some_and(|reading| reading.taken >= fresh);
                    let asked = &mut state.nodes[node].probed_at;
                    let is_due = must_probe_all
                        || (self.health.watched[node] && !is_fresh)
                        || asked.is_none_or(|asked| now.saturating_since(asked) >= PROBE_INTERVAL);
                    if is_due {
                        *asked = Some(now);
                    }
                    is_due
                });
                due.collect()
            };
            let mut counter_bounds = vec![None; before.len()];
            for (node, reply) in self.driver.probe_each(due, timeout).await {
                counter_bounds[node] =
                    reply.inspect_err(events::node_said_nothing).ok().and_then(|identity| identity.ceiling);
            }
            let observe = |node: usize| {
                self.health.guard.observed(
                    before[node],
                    counter_bounds[node],
                    self.driver.nodes()[node].standing(),
                )
            };
            let seen: Vec<ObservedNode> = nodes.clone().map(observe).collect();
            let has_max_ttl_problem = self.inspect_max_ttls(&seen);
            let has_clock_problem = self.inspect_clocks(&seen, timeout).await;
            // A verdict on an outdated marker would replace that on the current one.
            let seen: Vec<ObservedNode> = nodes.clone().map(observe).collect();
            let has_marker_problem = self.inspect_markers(&seen, &quarantine_over, timeout).await;
            nodes.for_each(|node| self.driver.request_probe(node));
            has_max_ttl_problem || has_marker_problem || has_clock_problem
        })
    }

    /// Gives up all locks if clients with a smaller `maxExpiration` may soon get them. Returns whether there is
    /// such a risk.
    fn inspect_max_ttls(&self, seen: &[ObservedNode]) -> bool {
        let now = self.driver.env.now();
        let times: Vec<_> = (0..seen.len()).map(|node| self.time_of(node, now)).collect();
        let risk = self.health.state().short_quarantines.observe(&self.health.guard, seen, &times, now);
        match risk {
            Risk::New => self.health.wake.notify_one(),
            Risk::Imminent => self.driver.lose_leases(LostReason::MaxTtlLowered),
            Risk::None | Risk::Pending => {}
        }
        risk != Risk::None
    }

    /// The time of a node's clock in microseconds.
    fn time_of(&self, node: usize, now: Instant) -> Option<u64> {
        Some(self.driver.nodes()[node].clock()?.at(now))
    }
}

pub(crate) fn new_incarnation(driver: &Driver) -> Incarnation {
    Incarnation::new(random_number(&*driver.env))
}
