//! Monitors the nodes of one `Locks`: which nodes have lost their memory, and which clocks are wrong.
//!
//! Pure code in `protocol::safety::membership`, `protocol::safety::restart` and `protocol::safety::clocks` decides what to do. This module does it, in one
//! background task. The task looks at the nodes regularly, and at once when a vote shows a problem.

mod clocks;
mod init;
mod max_ttl;
mod memories;
mod roster;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::driver::Driver;
use crate::engine::health::NodeHealth;
use crate::engine::renewal::Renewal;
use crate::env::{jitter, random_number};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus};
use crate::node::ClockReading;
use crate::protocol::safety::restart::ObservedNode;
use crate::telemetry::events;

/// Fencing counters are at most one second ahead of their node's time, unless the node has recorded a higher
/// value. In microseconds.
const SECOND: u64 = 1_000_000;

/// Every node is asked for its identity this often, because votes do not show every problem.
const ASK_EVERY: Duration = Duration::from_secs(5);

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
    pub(crate) fn start(driver: &Arc<Driver>, renewal: Arc<Renewal>) {
        let monitored = Arc::clone(driver);
        driver.spawn_service(async move {
            if let Some(monitor) = NodeMonitor::of(&monitored) {
                monitor.run(&renewal).await;
            }
        });
    }

    /// Inspects the nodes until it is closed.
    async fn run(&self, renewal: &Renewal) {
        loop {
            let odd = self.look(Some(renewal)).await;
            let share = if odd { self.health.quarantine / 64 } else { self.health.quarantine / 8 };
            let longest = if odd { Duration::from_millis(250) } else { Duration::from_secs(2) };
            let pause = share.clamp(Duration::from_millis(5), longest);
            // Shorten the pause by up to a quarter, so that clients do not look at the same time.
            let quarter = u64::try_from((pause / 4).as_nanos()).unwrap_or(u64::MAX).max(1);
            let pause = pause.saturating_sub(Duration::from_nanos(jitter(&*self.driver.env) % quarter));
            let timer = self.driver.env.sleep_until(self.driver.env.now().saturating_add(pause));
            tokio::select! {
                biased;
                () = self.health.wake.notified() => {
                    // Wait a moment, to handle the problems of many rounds in one look.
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

    /// Looks at all nodes once, and does what is necessary. Returns whether there is a problem that needs
    /// another look soon.
    pub(crate) async fn look(&self, renewal: Option<&Renewal>) -> bool {
        self.health.usage.observe_markers(self.driver.nodes());
        let nodes = 0..self.health.quorum.nodes();
        let before = self.driver.nodes().iter().map(|node| self.effective_standing(node.standing()));
        let before: Vec<MemoryStatus> = before.collect();
        let timeout = Duration::from_millis(500).min(self.health.quarantine);
        let now = self.driver.env.now();
        let fresh = now.saturating_sub(self.health.quarantine / 10);
        // Decide which quarantines are over before the nodes are asked. Only then have the other nodes stored
        // every token that these nodes may have forgotten, and report it in their ceilings.
        let needs_floor =
            |node: usize| self.needs_floor(before[node], self.driver.nodes()[node].clock(), now);
        let quarantine_over: Vec<bool> = nodes.clone().map(needs_floor).collect();
        let is_at_risk = self.health.state().short_quarantine_end.is_some();
        let must_ask_all =
            is_at_risk || self.health.state().clocks.any_moved() || quarantine_over.contains(&true);
        let due: Vec<usize> = {
            let mut state = self.health.state();
            // Latecomers are asked by the code that judges them.
            let due = nodes.clone().filter(|&node| !self.driver.latecomers.contains(node)).filter(|&node| {
                let is_fresh =
                    self.driver.nodes()[node].clock().is_some_and(|reading| reading.taken >= fresh);
                let asked = &mut state.nodes[node].asked;
                let is_due = must_ask_all
                    || (self.health.watched[node] && !is_fresh)
                    || asked.is_none_or(|asked| now.saturating_since(asked) >= ASK_EVERY);
                if is_due {
                    *asked = Some(now);
                }
                is_due
            });
            due.collect()
        };
        let mut seen: Vec<ObservedNode> =
            vec![ObservedNode { standing: MemoryStatus::Unknown, ceiling: None }; self.health.quorum.nodes()];
        for (node, answer) in self.driver.survey(due, timeout).await {
            match answer {
                Ok(identity) => seen[node].ceiling = identity.ceiling,
                Err(error) => events::node_said_nothing(&error),
            }
        }
        for node in nodes {
            seen[node].standing = self.effective_standing(self.driver.nodes()[node].standing());
            if seen[node].standing != before[node] {
                // The answer may concern an earlier memory, or the time before its admission.
                seen[node].ceiling = None;
            }
        }
        let max_ttls_are_odd = self.look_at_max_ttls(renewal, &seen);
        let clocks_are_odd = self.look_at_clocks(renewal, &seen, timeout).await;
        let memories_are_odd = self.look_at_memories(&seen, &quarantine_over, timeout).await;
        max_ttls_are_odd || memories_are_odd || clocks_are_odd
    }

    /// With this protection switched off, a provisional floor counts like a final one.
    fn effective_standing(&self, standing: MemoryStatus) -> MemoryStatus {
        match standing {
            MemoryStatus::Marked(marker) if !self.health.protections.provisional_floor() => {
                MemoryStatus::Marked(Marker { provisional: false, ..marker })
            }
            standing => standing,
        }
    }

    /// Whether the quarantine of a node is over by its own clock, or its floor is only provisional. In both
    /// cases it needs a floor for its counters.
    fn needs_floor(&self, standing: MemoryStatus, reading: Option<ClockReading>, now: Instant) -> bool {
        match (standing, reading) {
            (MemoryStatus::Marked(marker), Some(reading)) => {
                marker.provisional || (marker.floor.is_none() && reading.at(now) >= marker.until)
            }
            _ => false,
        }
    }

    /// Whether a quarantine has more time left than any quarantine lasts. The clock of the node was set back
    /// meanwhile.
    fn is_endless(&self, standing: MemoryStatus, reading: Option<ClockReading>, now: Instant) -> bool {
        let (MemoryStatus::Marked(marker), Some(reading)) = (standing, reading) else { return false };
        // Clients may use different drift factors, up to a half.
        marker.until > reading.at(now).saturating_add(micros(2 * self.health.quarantine))
    }
}

fn new_incarnation(driver: &Driver) -> Incarnation {
    Incarnation::new(random_number(&*driver.env))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
