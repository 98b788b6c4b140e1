//! Monitors the nodes of one `Locks`: which nodes have lost their data, and which clocks are wrong.
//!
//! Pure code in `protocol::safety::{membership, restart, clocks}` decides what to do. This module
//! does it, in one background task. The task inspects the nodes regularly, and at once when a vote
//! shows a problem.
//!
//! A node's marker is a key that vanishes with its data. A new marker begins a quarantine, in which
//! the node does not grant new locks. A roster lists the members' addresses. A node's counter bound
//! is an upper bound on all its fencing counters.

mod clocks;
mod init;
mod log;
mod quarantine;
mod roster;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::fleet::Driver;
use crate::engine::fleet::voting::restart_guard::{RestartGuardState, known_states};
use crate::env::random_number;
use crate::id::{Incarnation, Instant, MemoryStatus};
use crate::node::{Identity, NodeError};
use crate::protocol::safety::membership::roster_to_spread;
use crate::protocol::safety::restart::{Action, ObservedNode, Risk};
use crate::protocol::{LostReason, NodeMask};
use crate::telemetry::events;
pub(crate) use log::LoggedState;

/// Every node is probed this often, because votes do not show every problem.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest regular pause between two inspections.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest pause while all nodes are healthy.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The longest pause while a problem lasts.
const MAX_PAUSE_WITH_PROBLEM: Duration = Duration::from_millis(250);
/// The delay after a wake-up, so that one inspection handles the problems of many rounds.
const WAKE_DELAY: Duration = Duration::from_millis(1);
/// The timeout of the monitor's requests when round trips are short. `NodeMonitor::timeout` adjusts
/// it for distant nodes and short quarantines.
const BASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Inspects the nodes of a driver, repairs their markers, and records their health.
pub(crate) struct NodeMonitor<'a> {
    driver: &'a Driver,
    pub(crate) restart_guard: &'a RestartGuardState,
}

impl<'a> NodeMonitor<'a> {
    /// Returns `None` if the restart guard is off.
    pub(crate) fn of(driver: &'a Driver) -> Option<Self> {
        Some(Self { driver, restart_guard: driver.restart_guard.as_ref()? })
    }

    /// Monitors the nodes in the background, if the restart guard is on. Calls `after_inspection`
    /// after each inspection.
    pub(crate) fn start(
        driver: &Arc<Driver>,
        after_inspection: impl Fn(&Arc<Driver>) + Send + Sync + 'static,
    ) {
        let monitored = Arc::clone(driver);
        driver.spawn_service(async move {
            if let Some(monitor) = NodeMonitor::of(&monitored) {
                monitor.run(|| after_inspection(&monitored)).await;
            }
        });
    }

    /// Inspects the nodes repeatedly, until the client is dropped.
    async fn run(&self, after_inspection: impl Fn()) {
        let env = &self.driver.env;
        loop {
            let has_problem = self.inspect().await;
            after_inspection();

            let pause = self.next_pause(has_problem);
            let timer = env.sleep_until(env.now().saturating_add(pause));
            tokio::select! {
                biased;
                () = self.restart_guard.wake.notified() => env.sleep_until(env.now().saturating_add(WAKE_DELAY)).await,
                () = timer => {}
            }

            if self.restart_guard.closed.load(Ordering::SeqCst) {
                return;
            }
        }
    }

    /// Picks a randomised pause before the next inspection. Several inspections fit into one
    /// quarantine.
    fn next_pause(&self, has_problem: bool) -> Duration {
        let quarantine = self.restart_guard.rules.quarantine;
        let pause = if has_problem {
            (quarantine / 64).clamp(MIN_PAUSE, MAX_PAUSE_WITH_PROBLEM)
        } else {
            (quarantine / 8).clamp(MIN_PAUSE, MAX_PAUSE)
        };

        // Shorten the pause by up to a quarter, so that clients do not inspect at the same time.
        let quarter = u64::try_from((pause / 4).as_nanos()).unwrap_or(u64::MAX).max(1);
        let jitter = Duration::from_nanos(self.driver.env.jitter() % quarter);
        pause.saturating_sub(jitter)
    }

    /// Reuses the startup probes for the first inspection. `statuses` has each node's status when
    /// it replied. The inspection still probes again if a marker has changed since, or if a marker
    /// or roster needs updating.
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
        let mut state = self.restart_guard.state();
        let roster = roster_to_spread(&state.verdicts.list(&seen), &judgement);

        for &node in &replied {
            let status = seen[node].status;
            let is_unchanged = status != MemoryStatus::Unknown && status == statuses[node];
            let needs_work =
                judgement.actions[node] != Action::Rest || state.verdicts.needs_probe(node, status);
            let lacks_roster =
                roster.as_ref().is_some_and(|roster| state.verdicts.roster(node).lacks(roster));
            if !is_unchanged || needs_work || lacks_roster {
                return;
            }
        }

        for node in replied {
            // Record the probe, so that `take_due_probes` does not repeat it right away.
            state.nodes[node].probed_at = Some(sent);
        }
    }

    /// The timeout of each request of the monitor. It is never longer than a quarantine.
    fn timeout(&self) -> Duration {
        self.driver.check_timeout(BASE_TIMEOUT).min(self.restart_guard.rules.quarantine)
    }

    /// Inspects all nodes once, and does what is necessary. Returns whether there is a problem that
    /// needs another inspection soon.
    pub(crate) fn inspect(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.restart_guard.usage.observe_markers(self.driver.nodes());
            let before = self.driver.statuses();
            let timeout = self.timeout();
            let now = self.driver.env.now();

            // Decide which quarantines are over before sending the probes. A node's floor is
            // computed from the probed fencing counters. It is only sure to cover every token that
            // the node has forgotten if those counters were read after the quarantine ended.
            let mut quarantine_over = Vec::with_capacity(before.len());
            for (node, &status) in before.iter().enumerate() {
                quarantine_over.push(self.restart_guard.rules.needs_floor(status, self.time_of(node, now)));
            }

            let due = self.take_due_probes(self.must_probe_all(&quarantine_over), now);
            let mut counter_bounds = vec![None; before.len()];
            for (node, reply) in self.driver.probe_each(due, timeout).await {
                match reply {
                    Ok(identity) => counter_bounds[node] = identity.ceiling,
                    Err(error) => events::node_probe_failed(&error),
                }
            }

            let seen = self.observe(&before, &counter_bounds);
            let has_max_ttl_problem = self.inspect_max_ttls(&seen);
            let has_clock_problem = self.inspect_clocks(&seen, timeout).await;

            // Markers may have changed while the clocks were handled, so read the states again.
            // Otherwise a verdict based on an old marker could overwrite a newer verdict.
            let seen = self.observe(&before, &counter_bounds);
            let has_marker_problem = self.inspect_markers(&seen, &quarantine_over, timeout).await;

            // Request a probe for each node with a new marker, because its votes do not count until
            // then.
            for node in 0..seen.len() {
                self.driver.request_probe(node);
            }
            has_max_ttl_problem || has_marker_problem || has_clock_problem
        })
    }

    /// Whether a decision is pending that needs fresh replies from all nodes.
    ///
    /// There are four such cases. Another client may have started too short a quarantine. The nodes
    /// may be divided between fleets. A clock may have jumped, and must be compared with the
    /// others. Or a node is leaving quarantine, and needs the others' fencing counters.
    fn must_probe_all(&self, quarantine_over: &[bool]) -> bool {
        let has_short_quarantine = self.restart_guard.state().short_quarantines.end.is_some();
        let is_divided = self.restart_guard.state().verdicts.is_divided();

        has_short_quarantine
            || is_divided
            || self.restart_guard.state().clocks.any_moved()
            || quarantine_over.contains(&true)
    }

    /// Returns the nodes that are due for a probe, and records `now` as the time of their last
    /// probe.
    fn take_due_probes(&self, must_probe_all: bool, now: Instant) -> Vec<usize> {
        // Skip nodes that have never passed the preflight checks, so that waiting for them does not
        // delay startup. The `vetting` tasks probe those.
        let nodes = self.driver.nodes();
        let known: Vec<usize> =
            (0..nodes.len()).filter(|&node| self.driver.checks.has_ever_passed(node)).collect();
        // Probe a clock only if its latest reading is old. Every reply carries the node's time, so
        // this mostly affects idle clients.
        let fresh_since = now.saturating_sub(self.restart_guard.rules.quarantine / 10);

        let mut due = Vec::new();
        for node in known {
            // A node may be the user's code, so read it before taking the mutex.
            let has_fresh_clock = nodes[node].clock().is_some_and(|reading| reading.taken >= fresh_since);
            let needs_clock = self.restart_guard.watched[node] && !has_fresh_clock;

            let mut state = self.restart_guard.state();
            let record = &mut state.nodes[node];
            let is_overdue = record.probed_at.is_none_or(|at| now.saturating_since(at) >= PROBE_INTERVAL);

            if must_probe_all || needs_clock || is_overdue {
                record.probed_at = Some(now);
                due.push(node);
            }
        }
        due
    }

    /// Combines each node's current status with the counter bound from its probe. The bound is
    /// discarded if the status differs from `before`, which was read before the probe was sent.
    fn observe(&self, before: &[MemoryStatus], counter_bounds: &[Option<u64>]) -> Vec<ObservedNode> {
        let mut seen = Vec::with_capacity(before.len());
        for (index, node) in self.driver.nodes().iter().enumerate() {
            seen.push(self.restart_guard.rules.observed(
                before[index],
                counter_bounds[index],
                node.memory_status(),
            ));
        }
        seen
    }

    /// Checks whether a client with a smaller `maxExpiration` has started quarantines that are too
    /// short to protect our locks. Gives up all locks if the nodes may soon grant them to others.
    /// Returns whether there is any such risk, even if it is not imminent.
    fn inspect_max_ttls(&self, seen: &[ObservedNode]) -> bool {
        let now = self.driver.env.now();
        let times: Vec<_> = (0..seen.len()).map(|node| self.time_of(node, now)).collect();
        let risk = self.restart_guard.state().short_quarantines.observe(
            &self.restart_guard.rules,
            seen,
            &times,
            now,
        );

        match risk {
            // Inspect again right away. That probes all nodes, which may rule the risk out.
            Risk::New => self.restart_guard.wake.notify_one(),
            Risk::Imminent => self.driver.lose_leases(LostReason::MaxTtlLowered),
            Risk::None | Risk::Pending => {}
        }
        risk != Risk::None
    }

    /// The nodes whose time must stay out of floors, by their latest replies.
    fn far_ahead(&self) -> NodeMask {
        self.restart_guard.observe_clocks(self.driver.nodes());
        self.restart_guard.far_ahead(self.driver.statuses().into_iter(), &*self.driver.env)
    }

    /// The time of a node's clock in microseconds.
    fn time_of(&self, node: usize, now: Instant) -> Option<u64> {
        Some(self.driver.nodes()[node].clock()?.at(now))
    }
}

/// Draws the random id of a new marker.
pub(crate) fn new_incarnation(driver: &Driver) -> Incarnation {
    Incarnation::new(random_number(&*driver.env))
}
