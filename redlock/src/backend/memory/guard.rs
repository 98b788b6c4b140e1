//! The marker and the clock of a table, like those of a server, for simulations of nodes that lose their
//! memory.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::{MemoryNode, Table, micros};
use crate::backend::common::rules::Decision;
use crate::env::lock;
use crate::id::{Instant, NodeSetConfig};
use crate::node::fence::LARGEST_LEAD;
use crate::node::{Grant, Incarnation, Mark, MarkRequest, Marker, MemoryStatus, Reply};

/// The state of the table's memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct ServerState {
    /// When the process started, by its own clock.
    started: Instant,
    marker: Option<Marker>,
    /// The configuration in a marker that a restart has made invalid.
    earlier: Option<NodeSetConfig>,
    /// How far the node's clock was set ahead of its environment's, in microseconds.
    ahead: i64,
    /// No other process of any node has this number, as with the `run_id` of Redis.
    process: u64,
}

impl ServerState {
    pub(super) fn new(started: Instant) -> Self {
        static PROCESSES: AtomicU64 = AtomicU64::new(0);
        let process = PROCESSES.fetch_add(1, Ordering::Relaxed);
        Self { started, marker: None, earlier: None, ahead: 0, process }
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

    /// The node's time when its environment's is `now`.
    pub(super) fn time(&self, now: Instant) -> Instant {
        let ahead = Duration::from_micros(self.ahead.unsigned_abs());
        if self.ahead < 0 { now.saturating_sub(ahead) } else { now.saturating_add(ahead) }
    }

    pub(super) fn status(&self) -> MemoryStatus {
        self.marker.map_or(MemoryStatus::Unmarked(self.earlier), MemoryStatus::Marked)
    }

    /// Adds to a grant its incarnation and the node set config.
    pub(super) fn sign(&self, (reply, record): Decision<Reply>) -> Decision<Reply> {
        let reply = match reply {
            Reply::Granted(grant) => {
                let config = self.marker.map(|marker| marker.charter);
                let grant = Grant { process: self.marker.map(|_| self.process()), ..grant };
                Reply::Granted(grant.in_memory(self.incarnation()).under(config))
            }
            refused @ Reply::Refused(_) => refused,
        };
        (reply, record)
    }

    pub(super) fn process(&self) -> Incarnation {
        Incarnation::new(self.process)
    }

    /// Identifies the memory, if the node keeps a marker.
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.marker.map(|marker| marker.incarnation)
    }

    /// Fencing counters begin above this.
    pub(super) fn floor(&self) -> u64 {
        self.marker.and_then(|marker| marker.floor).unwrap_or(0)
    }
}

impl MemoryNode {
    /// Restarts with all data, like a Redis with `trustAof`. The rule of that setting decides whether the marker stays
    /// valid. `signed_at` is the node's time of the last signature in the AOF, in microseconds. `dropped_commands`
    /// is the number of errors that the replay reports.
    #[cfg(feature = "testing")]
    pub fn restart_from_aof(&self, signed_at: Option<u64>, dropped_commands: u64) {
        use crate::protocol::safety::aof::{AofEvidence, AofMode, AofSignature, AofVerdict, judge_aof};

        let mut table = lock(&self.table);
        let (old, now) = (table.server, self.env.now());
        let is_trusted = |marker: &Marker| {
            let evidence = AofEvidence {
                earlier_process: &self.address,
                was_synced: true,
                max_ttl: marker.charter.max_ttl,
                mode: AofMode::Durable,
                was_promoted: false,
                is_outside_roster: false,
                may_evict: false,
                dropped_commands: Some(dropped_commands),
                signature: signed_at.map(|signed_at| AofSignature { process: &self.address, signed_at }),
                now: micros(old.time(now)),
            };
            judge_aof(&evidence, &self.protections) == AofVerdict::Trusted
        };
        let (marker, earlier) = (old.marker.filter(is_trusted), old.status().stored());
        table.server = ServerState { marker, earlier, ..old.after_restart(now) };
    }

    /// The node's own time.
    pub(super) fn node_time(&self, table: &Table) -> Instant {
        table.server.time(self.env.now())
    }

    pub(super) fn is_unmarked(&self, table: &Table) -> bool {
        self.guarded && self.protections.marker_check() && table.server.marker.is_none()
    }

    /// How long the node grants nothing new, if that is known. `None`: it grants.
    pub(super) fn quarantine(&self, table: &Table, now: Instant) -> Option<Option<Duration>> {
        match table.server.marker {
            None => self.is_unmarked(table).then_some(None),
            Some(marker) if marker.floor.is_none() => Some(marker.grants_nothing_for(micros(now))),
            Some(_) => None,
        }
    }

    /// No fencing counter is above this.
    pub(super) fn counter_bound(&self) -> u64 {
        let table = lock(&self.table);
        let counters = table.records.values().map(|record| record.counter);
        // Forgotten counters were not further ahead of the node's time than this.
        let lead = micros(self.node_time(&table)).saturating_add(LARGEST_LEAD);
        counters.max().unwrap_or(0).max(table.server.floor()).max(lead)
    }

    pub(super) fn mark_now(&self, request: &MarkRequest) -> MemoryStatus {
        let mut table = lock(&self.table);
        let now = self.node_time(&table);
        let config = request.charter;
        let marker = table.server.marker;
        let in_quarantine = marker.filter(|marker| marker.floor.is_none());
        let changed = match request.mark {
            Mark::Quarantine { incarnation, lasts } => {
                let from = if self.protections.quarantine_from_marker() { now } else { table.server.started };
                Some(Marker::new(incarnation, config, micros(from.saturating_add(lasts)), None))
            }
            Mark::Join => in_quarantine.map(|marker| Marker { charter: config, ..marker }),
            Mark::Admit { floor } => marker
                .filter(|marker| {
                    marker.provisional || (marker.floor.is_none() && micros(now) >= marker.until)
                })
                .map(|marker| {
                    let floor = marker.floor.max(Some(floor));
                    Marker { charter: config, floor, provisional: false, ..marker }
                }),
            Mark::AdmitProvisionally { floor, after } => in_quarantine
                .filter(|marker| {
                    let after = u64::try_from(after.as_micros()).unwrap_or(u64::MAX);
                    micros(now) >= marker.until.saturating_add(after)
                })
                .map(|marker| Marker { charter: config, floor: Some(floor), provisional: true, ..marker }),
            Mark::Init { .. } if marker.is_some_and(|marker| request.has_lost_to(&marker)) => None,
            Mark::Init { incarnation, floor } => {
                let incarnation = marker.map_or(incarnation, |marker| marker.incarnation);
                let floor = floor.max(table.server.floor());
                Some(Marker::new(incarnation, config, micros(now), Some(floor)))
            }
            Mark::Raise { floor } => {
                let raised = |marker: Marker| marker.floor.map(|old| old.max(floor));
                marker.map(|marker| Marker { charter: config, floor: raised(marker), ..marker })
            }
        };
        if changed.is_some() {
            table.server.marker = changed;
        }
        table.server.status()
    }
}
