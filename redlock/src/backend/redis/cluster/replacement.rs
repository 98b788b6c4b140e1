//! Notices that a Cluster was created anew, and so has lost the locks of the old one.

use std::sync::Mutex;

use super::members::Members;
use super::state::ClusterState;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::failure::Failure;
use crate::env::lock;
use crate::node::Incarnation;

/// The Cluster as this client has last seen it. It outlasts a conflict of the seeds.
#[derive(Default)]
pub(super) struct Known {
    members: Mutex<Members>,
    /// The processes of the masters. Empty before the first examination.
    processes: Mutex<Vec<Incarnation>>,
}

impl ClusterState {
    /// Begins the quarantine if these members have replaced the known ones.
    pub(super) fn record_members(&self, members: &Members) {
        // The quarantine comes first, because the new members hide the loss from other callers.
        let is_replaced = lock(&self.known.members).is_replaced_by(members);
        if is_replaced {
            self.quarantine.begin();
        }

        lock(&self.known.members).clone_from(members);
    }

    /// Asks a master with a new process for its Cluster. It can be connected before the slots are read again, but its
    /// grants count only after its examination.
    pub(super) async fn identify_if_new(
        &self,
        master: &Endpoint,
        processes: &[Incarnation],
    ) -> Result<(), Failure> {
        let known = lock(&self.known.processes).clone();
        if known.is_empty() || processes.iter().all(|process| known.contains(process)) {
            return Ok(());
        }

        self.record_members(&self.read_slots(master).await?.members);
        Ok(())
    }

    /// Reads the members again after an examination. Otherwise an idle client would miss new replicas, and take them
    /// for a new Cluster once they have replaced the old masters.
    pub(super) fn refresh_members(&self) {
        // At the start, and for a new process, the members have just been read.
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
