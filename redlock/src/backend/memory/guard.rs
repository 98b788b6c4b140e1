//! Simulates a server's marker and clock, for simulations of nodes that lose their data.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::{MemoryNode, Table};
use crate::backend::record::rules::Decision;
use crate::env::lock;
use crate::id::{Instant, NodeSetConfig, micros};
use crate::node::fence::MAX_LEAD_MICROS;
use crate::node::{Grant, Incarnation, MarkRequest, Marker, MemoryStatus, Refusal, RefusalReason, Reply};
use crate::protocol::safety::marker_change::{QuarantineTimes, StoredMarker, changed};

/// The process, the marker and the clock of the server that the table simulates.
#[derive(Debug, Clone, Copy)]
pub(super) struct ServerState {
    /// When the process started, by its own clock.
    started: Instant,
    marker: Option<Marker>,
    /// When the quarantine of that marker began, in microseconds.
    born: u64,
    /// The configuration from the previous marker, if a restart has invalidated it.
    earlier: Option<NodeSetConfig>,
    /// How far the node's clock was set ahead of its environment's, in microseconds.
    ahead: i64,
    /// A process id that is unique across all nodes, like the `run_id` of Redis.
    process: u64,
}

impl ServerState {
    pub(super) fn new(started: Instant) -> Self {
        static PROCESSES: AtomicU64 = AtomicU64::new(0);
        let process = PROCESSES.fetch_add(1, Ordering::Relaxed);
        Self { started, marker: None, born: 0, earlier: None, ahead: 0, process }
    }

    #[cfg(feature = "testing")]
    pub(super) fn after_restart(&self, now: Instant) -> Self {
        Self { ahead: self.ahead, ..Self::new(now) }
    }

    #[cfg(feature = "testing")]
    pub(super) fn after_flush(&self) -> Self {
        Self { ahead: self.ahead, process: self.process, ..Self::new(self.started) }
    }

    #[cfg(feature = "testing")]
    pub(super) fn step_clock(&mut self, micros: i64) {
        self.ahead = self.ahead.saturating_add(micros);
    }

    /// Converts the environment's time `now` to the node's time.
    pub(super) fn time(&self, now: Instant) -> Instant {
        let ahead = Duration::from_micros(self.ahead.unsigned_abs());
        if self.ahead < 0 { now.saturating_sub(ahead) } else { now.saturating_add(ahead) }
    }

    pub(super) fn status(&self) -> MemoryStatus {
        self.marker.map_or(MemoryStatus::Unmarked(self.earlier), MemoryStatus::Marked)
    }

    /// Changes the marker as a real server does at the time `now`.
    fn mark(&mut self, request: &MarkRequest, now: u64, past: Duration) {
        let stored = self.marker.map(|marker| StoredMarker { marker, born: self.born });
        let Some(new) = changed(request, stored, past) else { return };
        if new.not_before.is_some_and(|earliest| now < earliest) {
            return;
        }

        let quarantine = match new.times {
            QuarantineTimes::Fixed { start, end } => start..end,
            QuarantineTimes::FromNow(lasts) => now..now.saturating_add(micros(lasts)),
        };
        self.born = quarantine.start;
        self.marker = Some(Marker::from_stored(new.incarnation, *new.config, quarantine, new.floor));
    }

    /// Adds the node's process, incarnation and node set configuration to a grant.
    pub(super) fn sign(&self, (reply, record): Decision<Reply>) -> Decision<Reply> {
        let Reply::Granted(grant) = reply else { return (reply, record) };

        let config = self.marker.map(|marker| marker.node_set);
        let process = if self.marker.is_some() { Some(self.process()) } else { None };
        let grant = Grant { process, ..grant }.in_memory(self.incarnation()).under(config);
        (Reply::Granted(grant), record)
    }

    pub(super) fn process(&self) -> Incarnation {
        Incarnation::new(self.process)
    }

    /// The present incarnation, if the node keeps a marker.
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.map(|marker| marker.incarnation)
    }

    /// Fencing counters begin above this.
    pub(super) fn floor(&self) -> u64 {
        self.marker.and_then(|marker| marker.floor).unwrap_or(0)
    }
}

impl MemoryNode {
    /// Simulates a restart that keeps all data, like a Redis with `trustAof`. The rules of that
    /// setting decide whether the marker stays valid.
    ///
    /// `signed_at` is the node's time at the last signature in the AOF, in microseconds.
    /// `dropped_commands` is the number of errors that the replay reports.
    #[cfg(feature = "testing")]
    pub fn restart_from_aof(&self, signed_at: Option<u64>, dropped_commands: u64) {
        use crate::protocol::safety::aof::{AofEvidence, AofMode, AofSignature, AofVerdict, judge_aof};

        let mut table = lock(&self.table);
        let old = table.server;
        let now = self.env.now();
        let mut restarted = ServerState { earlier: old.status().stored(), ..old.after_restart(now) };

        if let Some(marker) = old.marker {
            let evidence = AofEvidence {
                earlier_process: &self.address,
                was_synced: true,
                max_ttl: marker.node_set.max_ttl,
                mode: AofMode::Durable,
                was_promoted: false,
                is_outside_roster: false,
                may_evict: false,
                dropped_commands: Some(dropped_commands),
                signature: signed_at.map(|signed_at| AofSignature { process: &self.address, signed_at }),
                now: old.time(now).as_micros(),
            };
            if judge_aof(&evidence, &self.protections) == AofVerdict::Trusted {
                restarted.marker = Some(marker);
                restarted.born = old.born;
            }
        }

        table.server = restarted;
    }

    /// The node's own time.
    pub(super) fn node_time(&self, table: &Table) -> Instant {
        table.server.time(self.env.now())
    }

    /// Whether the node needs a marker and has none. It may have lost locks, so it grants nothing.
    pub(super) fn is_unmarked(&self, table: &Table) -> bool {
        self.guarded && self.protections.marker_check() && table.server.marker.is_none()
    }

    /// Returns the refusal for an acquire if the node has no marker or is in quarantine, or `None`
    /// if it may grant locks.
    pub(super) fn quarantine_refusal(&self, table: &Table, now: Instant) -> Option<Refusal> {
        if self.is_unmarked(table) {
            return Some(Refusal::new(RefusalReason::Quarantined, None));
        }

        let marker = table.server.marker?;
        if marker.floor.is_some() {
            return None;
        }

        Some(Refusal::new(RefusalReason::Quarantined, marker.grants_nothing_for(now.as_micros())))
    }

    /// An upper bound on all fencing counters, including those that have been forgotten.
    pub(super) fn counter_bound(&self) -> u64 {
        let table = lock(&self.table);
        let highest_stored = table.records.values().map(|record| record.counter).max().unwrap_or(0);

        // A counter that has been forgotten was at most this far ahead of the node's time.
        let highest_forgotten = self.node_time(&table).as_micros().saturating_add(MAX_LEAD_MICROS);
        highest_stored.max(highest_forgotten).max(table.server.floor())
    }

    pub(super) fn mark_now(&self, request: &MarkRequest) -> MemoryStatus {
        let mut table = lock(&self.table);
        let now = self.node_time(&table);

        // The server's uptime must not count towards a quarantine, because a flush can lose locks
        // at any time.
        let uptime = now.saturating_since(table.server.started);
        let past = if self.protections.quarantine_from_marker() { Duration::ZERO } else { uptime };

        table.server.mark(request, now.as_micros(), past);
        table.server.status()
    }
}
