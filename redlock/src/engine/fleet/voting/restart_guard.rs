//! The state of the restart guard: the nodes' markers and clocks, and whether their grants count.
//!
//! This module does not send requests. The monitor inspects the nodes, and records its results
//! here.

mod errors;
mod evidence;
mod mismatches;
mod obstacles;
mod probes;
mod shift;
mod usage;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use tokio::sync::Notify;

use crate::engine::fleet::monitor::LoggedState;
use crate::engine::settings::Settings;
use crate::env::{Env, MutexGuard, lock, wall_offset};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Node, NodeError};
use crate::protections::Protections;
use crate::protocol::safety::restart::{RestartGuard, ShortQuarantines};
use crate::protocol::safety::verdict::Verdicts;
use crate::protocol::{Clocks, LostReason, NodeMask, Quorum};
pub(crate) use probes::known_states;
pub(crate) use shift::Shift;
use usage::UsageRecord;

/// The known state of the nodes, shared by all rounds.
#[derive(Debug)]
pub(crate) struct RestartGuardState {
    pub(crate) rules: RestartGuard,
    /// For each node, whether its clock can be set, and so must be watched.
    pub(crate) watched: Vec<bool>,
    has_fencing: bool,
    trusts_aof: bool,
    pub(crate) state: Mutex<State>,
    /// Wakes the monitor when a vote shows a problem, or when it must stop.
    pub(crate) wake: Notify,
    /// Whether the monitor must end.
    pub(crate) closed: AtomicBool,
    /// The number of times that this client has given up all its leases.
    total_losses: AtomicU64,
    /// The node set that has replaced this client's. Once it is set, the client can no longer
    /// acquire locks.
    pub(crate) replaced: OnceLock<u64>,
    pub(crate) usage: UsageRecord,
}

/// The part of [`RestartGuardState`] that its mutex protects.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) clocks: Clocks,
    pub(crate) verdicts: Verdicts,
    /// The reason why all leases were last given up.
    total_loss: Option<LostReason>,
    pub(crate) nodes: Vec<NodeRecord>,
    pub(crate) short_quarantines: ShortQuarantines,
    /// The nodes that this client has admitted, and that still need a copy of the period records.
    pub(crate) readmitted: Vec<usize>,
}

/// The known state of a node, apart from its clock and its verdict.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeRecord {
    /// The highest value that its fencing counters may have reached before its clock was set back.
    /// Its floor must be at least this.
    pub(crate) min_floor: u64,
    /// When the node was last probed.
    pub(crate) probed_at: Option<Instant>,
    /// The last state that was logged, to log each state once.
    pub(crate) logged: Option<LoggedState>,
    /// When the last logged jump of its clock was noticed.
    pub(crate) moved: Option<Instant>,
    /// The error of the latest attempt to give it a marker, if too few sentinels had named it.
    pub(crate) awaits_sentinels: Option<NodeError>,
}

impl RestartGuardState {
    /// `fleet` is a random id to use if the nodes do not belong to a fleet yet.
    pub(crate) fn new(
        quorum: Quorum,
        settings: &Settings,
        protections: Protections,
        nodes: &[Arc<dyn Node>],
        fleet: u64,
    ) -> Self {
        let &Settings { ttl, max_ttl, drift_factor: drift, node_set, .. } = settings;
        let rules = RestartGuard::new(fleet, node_set, quorum, max_ttl, drift, protections);
        let verdicts = Verdicts::new(rules, nodes.iter().map(|node| node.address()), !settings.is_read_only);
        let state = State {
            clocks: Clocks::new(quorum, rules.quarantine, ttl, drift),
            verdicts: verdicts.covering(ttl, drift),
            total_loss: None,
            nodes: vec![NodeRecord::default(); quorum.nodes()],
            short_quarantines: ShortQuarantines::default(),
            readmitted: Vec::new(),
        };
        Self {
            rules,
            watched: nodes.iter().map(|node| node.abilities().settable_clock).collect(),
            has_fencing: settings.fencing.is_some(),
            trusts_aof: settings.trust_aof,
            state: Mutex::new(state),
            wake: Notify::new(),
            closed: AtomicBool::new(false),
            total_losses: AtomicU64::new(0),
            replaced: OnceLock::new(),
            usage: UsageRecord::default(),
        }
    }

    pub(crate) fn total_losses(&self) -> u64 {
        self.total_losses.load(Ordering::SeqCst)
    }

    /// Invalidates the acquisitions that are under way. Call this before ending all leases, so that
    /// no acquisition can complete with its earlier votes just afterwards.
    pub(crate) fn void_acquisitions(&self, state: &mut State, reason: LostReason) {
        state.total_loss = Some(reason);
        self.total_losses.fetch_add(1, Ordering::SeqCst);
    }

    /// If this client has given up all its leases since [`total_losses`](Self::total_losses)
    /// returned `losses`, returns the reason.
    pub(crate) fn loss_since(&self, losses: u64) -> Option<LostReason> {
        if self.total_losses() == losses {
            return None;
        }

        self.state().total_loss
    }

    /// If this client's node set has been replaced, returns the old and the new set's numbers. It
    /// only counts as replaced once so many nodes refuse this client that it can no longer reach a
    /// quorum.
    pub(crate) fn replaced(&self) -> Option<(u64, u64)> {
        self.replaced.get().map(|&theirs| (self.rules.wanted.epoch, theirs))
    }

    /// Records the node set that has replaced this client's. That is final, even if nodes forget
    /// the new set later.
    pub(crate) fn note_replaced(&self, theirs: Option<u64>) {
        if let Some(theirs) = theirs {
            self.replaced.get_or_init(|| theirs);
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Whether this node's clock is checked for jumps. Only a clock that can be set needs that.
    pub(crate) fn is_watched(&self, node: usize) -> bool {
        self.rules.watches(self.watched.get(node) == Some(&true))
    }

    /// The nodes whose time must stay out of floors, by the clock readings that are recorded.
    pub(crate) fn far_ahead(&self, statuses: impl Iterator<Item = MemoryStatus>, env: &dyn Env) -> NodeMask {
        let mut far_ahead = NodeMask::default();
        for (node, status) in statuses.enumerate() {
            if self.lead_if_far_ahead(node, status, env).is_some() {
                far_ahead.insert(node);
            }
        }
        far_ahead
    }

    /// If this node is [far ahead](RestartGuard::is_far_ahead), returns its clock's distance from
    /// the median.
    #[cold]
    pub(crate) fn lead_if_far_ahead(&self, node: usize, status: MemoryStatus, env: &dyn Env) -> Option<i64> {
        // A lock without a token can use the node, so such a client admits it.
        if !self.has_fencing {
            return None;
        }

        let now = env.now();
        let wall = wall_offset(env);
        let clocks = &self.state().clocks;
        if !self.rules.is_far_ahead(status, clocks.steady_offset(node)?, clocks.recent_offsets(now), wall) {
            return None;
        }
        self.rules.clock_too_far(clocks, node, now)
    }

    /// Ends the monitor.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }
}
