//! Detects that a Cluster was recreated from scratch, and so has lost its locks.

use std::sync::Mutex;

use super::members::Members;
use super::state::ClusterState;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
use crate::node::Incarnation;

/// The Cluster as this client last saw it. Unlike the slot map, this is kept when the seeds
/// conflict.
#[derive(Default)]
pub(super) struct Known {
    members: Mutex<Members>,
    /// The processes of the masters. Empty before the first examination.
    processes: Mutex<Vec<Incarnation>>,
}

impl ClusterState {
    pub(super) fn known_members(&self) -> Members {
        lock(&self.known.members).clone()
    }

    /// Records the Cluster's current members, and starts the quarantine if they have replaced the
    /// known ones.
    pub(super) fn record_members(&self, members: &Members) {
        // Start the quarantine before storing the new members. Once those are stored, concurrent
        // callers can no longer detect the replacement.
        let is_replaced = lock(&self.known.members).is_replaced_by(members);
        if is_replaced {
            self.quarantine.begin();
        }

        lock(&self.known.members).clone_from(members);
    }

    /// If a master runs an unknown process, asks it which Cluster it belongs to. We may reconnect
    /// to such a master before the slot map is refreshed, but its grants only count after the
    /// examination that calls this.
    pub(super) async fn identify_if_new(
        &self,
        master: &Endpoint,
        processes: &[Incarnation],
    ) -> Result<(), Fault> {
        let known = lock(&self.known.processes).clone();
        if known.is_empty() || processes.iter().all(|process| known.contains(process)) {
            return Ok(());
        }

        self.record_members(&self.read_slots(master).await?.members);
        Ok(())
    }

    /// Requests a refresh of the member list after an examination. Otherwise an idle client would
    /// not learn about new replicas, and would mistake them for a new Cluster once they had
    /// replaced the old masters.
    pub(super) fn refresh_members(&self) {
        // Skip the refresh on the first examination, or if a process is new, because the members
        // have just been read.
        let known = lock(&self.known.processes).clone();
        let masters = self.masters();
        let mut processes = masters.iter().filter_map(|master| master.session().ok()?.server.process());
        if !known.is_empty() && processes.all(|process| known.contains(&process)) {
            self.refresh_due.notify_one();
        }
    }

    pub(super) fn record_processes(&self, processes: &[Incarnation]) {
        if !processes.is_empty() {
            *lock(&self.known.processes) = processes.to_vec();
        }
    }
}
