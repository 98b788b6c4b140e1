//! Monitors the nodes of one `Locks`: which nodes have lost their memory, and which clocks are wrong.
//!
//! Pure code in `protocol::restart` and `protocol::clocks` decides what to do. This module does it, in one
//! background task. The task looks at the nodes regularly, and at once when a vote shows a problem.

mod clocks;
mod init;
mod max_ttl;
mod memories;
mod mismatches;
mod outlook;
mod shift;
mod votes;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::engine::driver::Driver;
use crate::engine::renewal::Renewal;
use crate::engine::settings::Settings;
use crate::env::{jitter, random_number};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus, NodeSetConfig};
use crate::node::{ClockReading, Node};
use crate::protections::Protections;
use crate::protocol::restart::{ConfigMismatch, ObservedNode};
use crate::protocol::{Clocks, Quorum};
use crate::telemetry::events;
use shift::Shift;

/// Fencing counters are at most one second ahead of their node's time, unless the node has recorded a higher
/// value. In microseconds.
const SECOND: u64 = 1_000_000;

/// Every node is asked for its identity this often, because votes do not show every problem.
const ASK_EVERY: Duration = Duration::from_secs(5);

/// What is known of the nodes. Shared by all rounds.
#[derive(Debug)]
pub(crate) struct NodeMonitor {
    quorum: Quorum,
    protections: Protections,
    /// What the markers of the nodes should say, except for the fleet if there is one already.
    wanted: NodeSetConfig,
    /// How long a node with a new memory grants no new locks.
    quarantine: Duration,
    /// For each node, whether its clock can be set, and so must be watched.
    watched: Vec<bool>,
    state: Mutex<State>,
    /// A vote has shown a problem, or the monitor must end.
    wake: Notify,
    closed: AtomicBool,
    /// How many times this client's own clock was found wrong.
    own_moves: AtomicU64,
    /// The node set that has replaced this client's. Once it is set, the client gets no locks any more.
    replaced: OnceLock<u64>,
}

#[derive(Debug)]
struct State {
    clocks: Clocks,
    nodes: Vec<NodeRecord>,
    /// From this time on, clients with a smaller `maxExpiration` may get locks that this one holds.
    short_quarantine_end: Option<Instant>,
}

/// What is known of a node, apart from its clock.
#[derive(Debug, Clone, Default)]
struct NodeRecord {
    mismatch: Option<ConfigMismatch>,
    /// The minimum for its fencing counters. They may have reached it before the node's clock was set back.
    floor: u64,
    /// When the node was last asked for its identity.
    asked: Option<Instant>,
    /// The last state that was logged, to log each state once.
    logged: Option<LoggedState>,
    /// When the last logged jump of its clock was noticed.
    moved: Option<Instant>,
    /// Its last memory with a sufficient `maxExpiration`. The keys in it stay if `init` lowers the value.
    safe_memory: Option<Incarnation>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LoggedState {
    Quarantined(Incarnation),
    Admitted(Incarnation),
    AdmittedProvisionally(Incarnation),
    Foreign(ConfigMismatch),
}

impl NodeMonitor {
    /// `fleet` is a random number for nodes that belong to no fleet yet.
    pub(crate) fn new(
        quorum: Quorum,
        settings: &Settings,
        protections: Protections,
        nodes: &[Arc<dyn Node>],
        fleet: u64,
    ) -> Self {
        let &Settings { ttl, max_ttl, drift_factor: drift, node_set, .. } = settings;
        let whole = Duration::from_millis(crate::id::millis_up(max_ttl.get()));
        let size = |nodes: usize| u32::try_from(nodes).unwrap_or(u32::MAX);
        let wanted = NodeSetConfig::new(fleet, node_set, size(quorum.nodes()), size(quorum.size()), whole);
        let quarantine = whole.saturating_add(drift.allowance(max_ttl));
        let clocks = Clocks::new(quorum, quarantine, ttl, drift);
        let state = Mutex::new(State {
            clocks,
            nodes: vec![NodeRecord::default(); quorum.nodes()],
            short_quarantine_end: None,
        });
        let (wake, closed, own_moves) = (Notify::new(), AtomicBool::new(false), AtomicU64::new(0));
        let watched = nodes.iter().map(|node| node.abilities().settable_clock).collect();
        let replaced = OnceLock::new();
        Self { quorum, protections, wanted, quarantine, watched, state, wake, closed, own_moves, replaced }
    }

    /// How many times this client's own clock was found wrong. Anything that began before the latest time
    /// does not count.
    pub(crate) fn own_moves(&self) -> u64 {
        self.own_moves.load(Ordering::SeqCst)
    }

    /// The number of this client's node set and of the one that has replaced it. `None` until so many nodes
    /// refuse this client that it can get no lock any more.
    pub(crate) fn replaced(&self) -> Option<(u64, u64)> {
        self.replaced.get().map(|&theirs| (self.wanted.epoch, theirs))
    }

    /// This is final, even if nodes forget the new set later.
    fn note_replaced(&self, theirs: Option<u64>) {
        if let Some(theirs) = theirs {
            self.replaced.get_or_init(|| theirs);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the clock of this node is watched.
    fn is_watched(&self, node: usize) -> bool {
        self.protections.clock_guard() && self.watched.get(node).is_some_and(|&is_watched| is_watched)
    }

    /// Ends the background task.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Looks at the nodes until it is closed.
    pub(crate) async fn run(self: Arc<Self>, driver: Arc<Driver>, renewal: Arc<Renewal>) {
        loop {
            let odd = self.look(&driver, Some(&renewal)).await;
            let share = if odd { self.quarantine / 64 } else { self.quarantine / 8 };
            let longest = if odd { Duration::from_millis(250) } else { Duration::from_secs(2) };
            let pause = share.clamp(Duration::from_millis(5), longest);
            // Shorten the pause by up to a quarter, so that clients do not look at the same time.
            let quarter = u64::try_from((pause / 4).as_nanos()).unwrap_or(u64::MAX).max(1);
            let pause = pause.saturating_sub(Duration::from_nanos(jitter(&*driver.env) % quarter));
            let timer = driver.env.sleep_until(driver.env.now().saturating_add(pause));
            tokio::select! {
                biased;
                () = self.wake.notified() => {
                    // Wait a moment, to handle the problems of many rounds in one look.
                    let moment = Duration::from_millis(1);
                    driver.env.sleep_until(driver.env.now().saturating_add(moment)).await;
                }
                () = timer => {}
            }
            if self.closed.load(Ordering::SeqCst) {
                return;
            }
        }
    }

    /// Looks at all nodes once, and does what is necessary. Returns whether there is a problem that needs
    /// another look soon.
    pub(crate) async fn look(&self, driver: &Driver, renewal: Option<&Renewal>) -> bool {
        let nodes = 0..self.quorum.nodes();
        let before = driver.nodes().iter().map(|node| self.effective_standing(node.standing()));
        let before: Vec<MemoryStatus> = before.collect();
        let patience = Duration::from_millis(500).min(self.quarantine);
        let now = driver.env.now();
        let fresh = now.saturating_sub(self.quarantine / 10);
        // Decide which quarantines are over before the nodes are asked. Only then have the other nodes stored
        // every token that these nodes may have forgotten, and report it in their ceilings.
        let needs_floor = |node: usize| self.needs_floor(before[node], driver.nodes()[node].clock(), now);
        let quarantine_over: Vec<bool> = nodes.clone().map(needs_floor).collect();
        let is_at_risk = self.state().short_quarantine_end.is_some();
        let must_ask_all = is_at_risk || self.state().clocks.any_moved() || quarantine_over.contains(&true);
        let due: Vec<usize> = {
            let mut state = self.state();
            // Latecomers are asked by the code that judges them.
            let due = nodes.clone().filter(|&node| !driver.latecomers.contains(node)).filter(|&node| {
                let is_fresh = driver.nodes()[node].clock().is_some_and(|reading| reading.taken >= fresh);
                let asked = &mut state.nodes[node].asked;
                let is_due = must_ask_all
                    || (self.watched[node] && !is_fresh)
                    || asked.is_none_or(|asked| now.saturating_since(asked) >= ASK_EVERY);
                if is_due {
                    *asked = Some(now);
                }
                is_due
            });
            due.collect()
        };
        let mut seen: Vec<ObservedNode> =
            vec![ObservedNode { standing: MemoryStatus::Unknown, ceiling: None }; self.quorum.nodes()];
        for (node, answer) in driver.survey(due, patience).await {
            match answer {
                Ok(identity) => seen[node].ceiling = identity.ceiling,
                Err(error) => events::node_said_nothing(&error),
            }
        }
        for node in nodes {
            seen[node].standing = self.effective_standing(driver.nodes()[node].standing());
            if seen[node].standing != before[node] {
                // The answer may concern an earlier memory, or the time before its admission.
                seen[node].ceiling = None;
            }
        }
        let max_ttls_are_odd = self.look_at_max_ttls(driver, renewal, &seen);
        let clocks_are_odd = self.look_at_clocks(driver, renewal, &seen, patience).await;
        let memories_are_odd = self.look_at_memories(driver, &seen, &quarantine_over, patience).await;
        max_ttls_are_odd || memories_are_odd || clocks_are_odd
    }

    /// With this protection switched off, a provisional floor counts like a final one.
    fn effective_standing(&self, standing: MemoryStatus) -> MemoryStatus {
        match standing {
            MemoryStatus::Marked(marker) if !self.protections.provisional_floor() => {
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
        marker.until > reading.at(now).saturating_add(micros(2 * self.quarantine))
    }
}

fn new_incarnation(driver: &Driver) -> Incarnation {
    Incarnation::new(random_number(&*driver.env))
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
