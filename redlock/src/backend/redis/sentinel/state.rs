//! The state shared by the tasks of a node that is behind sentinels.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::agreement::Dissent;
use super::confirm::Checks;
use super::identity::MasterIdentity;
use super::listing::MonitoredReplica;
use super::releases::NewReleases;
use super::roster::Roster;
use super::warnings::Warnings;
use crate::backend::connection::forming::Forming;
use crate::backend::redis::session::state::NodeState;
use crate::backend::redis::transport::topology_query::TopologyQueries;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::{MutexGuard, lock};
use crate::id::Instant;
use crate::protocol::safety::failover::ReplicaSet;
use crate::protocol::safety::failover::succession::Succession;

pub(crate) struct SentinelState {
    pub(super) node: Arc<NodeState>,
    /// The name by which the sentinels know the master.
    pub(super) master_name: String,
    pub(super) queries: TopologyQueries,
    pub(super) failover: FailoverState,
}

impl SentinelState {
    pub(crate) fn new(node: Arc<NodeState>, master_name: String) -> Self {
        Self { node, master_name, queries: TopologyQueries::default(), failover: FailoverState::default() }
    }

    /// The listed sentinels.
    pub(super) fn sentinels(&self) -> &[Endpoint] {
        &self.node.config.server.endpoints
    }
}

/// The evidence about the master and its replicas, and the signals between the tasks that collect
/// it.
#[derive(Default)]
pub(super) struct FailoverState {
    master: Mutex<Master>,
    succession: Mutex<SuccessionState>,
    pub(super) checks: Checks,
    pub(super) releases: NewReleases,
    pub(super) unknown_master: Mutex<UnknownMaster>,
    pub(super) dissent: Dissent,
    pub(super) warnings: Warnings,
    /// Notified when a renewal is waiting for acknowledgements.
    pub(super) acks_due: Notify,
    /// Notified when a lock or a marker needs newer replies from the sentinels.
    pub(super) proof_due: Notify,
    /// Notified when the master does not list a known replica, at least not by that address.
    pub(super) lookup_due: Notify,
    /// Notified when a replica counts only if the servers say how long it has been attached.
    pub(super) tenure_due: Notify,
    /// Notified when there is a new suspect to query.
    pub(super) inquiry_due: Notify,
    /// Notified when a failover is suspected, so the sentinels may soon name another master.
    pub(super) suspected: Notify,
}

#[derive(Default)]
pub(super) struct SuccessionState {
    pub(super) evidence: Succession<Endpoint>,
    /// The latest instant for which a lock has needed proof.
    pub(super) needed: Instant,
    /// Whether the age of the proof has cost a lock some of its validity.
    pub(super) has_deducted: bool,
    pub(super) roster: Roster,
}

impl SuccessionState {
    /// The number of sentinels to poll in the time that usually passes between two polls.
    ///
    /// Without the replicas, a proof takes half of the sentinels. At the usual pace, it would grow
    /// too old for the locks that already feel its age, and they would have to wait for a new one.
    pub(super) fn polls_per_pause(&self) -> u32 {
        if !self.has_deducted || !self.evidence.misses_replica() {
            return 1;
        }

        u32::try_from(self.evidence.sentinels().div_ceil(2)).unwrap_or(u32::MAX).max(1)
    }

    /// The addresses to query besides the `listed` ones.
    pub(super) fn other_sentinels(&self, listed: &[Endpoint]) -> Vec<Endpoint> {
        self.roster.others(listed, self.evidence.reported_sentinels())
    }

    pub(super) fn wants_peers(&self, listed: &[Endpoint]) -> bool {
        self.roster.wants_peers(listed, self.evidence.reported_sentinels())
    }

    /// Records which process has replied at one of the `listed` addresses.
    pub(super) fn record_reply(&mut self, listed: &[Endpoint], sentinel: &Endpoint, process: String) {
        self.roster.record_reply(sentinel, process);
        self.evidence.record_listed_sentinels(self.roster.count(listed));
    }
}

/// What we have learned since the sentinels last named a master.
#[derive(Default)]
pub(super) struct UnknownMaster {
    /// Whether the sentinels monitor no other master either. `None` until they have been asked.
    pub(super) are_sentinels_empty: Option<bool>,
    pub(super) forming: Forming,
}

/// The master that the sentinels named at the latest connection attempt.
#[derive(Default)]
pub(super) struct Master {
    address: Option<Endpoint>,
    /// The replicas that the sentinels listed at that time.
    monitored: Vec<Endpoint>,
    pub(super) identity: MasterIdentity,
    pub(super) replication_id: String,
    /// The replication id of the previous master, which this one replaced.
    pub(super) predecessor_id: String,
    pub(super) replicas: ReplicaSet<Endpoint>,
    /// The unlisted sentinels that are asked about the suspects. Their reports are kept by position,
    /// so none is removed while there is a suspect.
    pub(super) other_sentinels: Vec<Endpoint>,
    /// Whether the master has refused `WAIT` since that connection attempt.
    pub(super) refuses_wait: bool,
    /// Whether the master was [isolated](super::listing::MasterInfo::is_isolated) when we last
    /// asked.
    pub(super) was_isolated: bool,
}

impl FailoverState {
    pub(super) fn master(&self) -> MutexGuard<'_, Master> {
        lock(&self.master)
    }

    pub(super) fn succession(&self) -> MutexGuard<'_, SuccessionState> {
        lock(&self.succession)
    }

    /// The address of the master that the client follows.
    pub(super) fn current(&self) -> Option<Endpoint> {
        self.master().address.clone()
    }

    /// Whether the master's latest list lacks a known replica.
    pub(super) fn misses_replica(&self) -> bool {
        self.succession().evidence.misses_replica()
    }

    /// Whether this server is the master, or one of its replicas.
    pub(super) fn knows(&self, server: &Endpoint) -> bool {
        let master = self.master();
        master.address.as_ref() == Some(server)
            || master.monitored.contains(server)
            || master.replicas.suspects().contains(server)
    }

    /// Records the replies of the sentinels before a connection attempt.
    pub(super) fn follow(&self, address: &Endpoint, replicas: Vec<MonitoredReplica>) {
        *lock(&self.unknown_master) = UnknownMaster::default();

        // Resolve all warnings about detached replicas. Any replica that can still be promoted is
        // announced below, and so gets queried again.
        self.warnings.resolve(|cause| cause.detached_replica().is_some());

        let mut master = self.master();
        if master.address.as_ref() != Some(address) {
            *master = Master { address: Some(address.clone()), ..Master::default() };
        }
        master.refuses_wait = false;
        master.monitored = replicas.iter().map(|replica| replica.address.clone()).collect();

        for replica in replicas {
            // A sentinel that has missed a failover still lists the new master as a replica.
            if replica.address != *address && (replica.is_eligible || replica.is_promoted) {
                // A replica's silence rules out its promotion, but not once a sentinel has already
                // chosen it.
                let silence = if replica.is_promoted { Duration::ZERO } else { replica.silence };
                master.replicas.announce(replica.address, silence);
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::backend::connection::fixture::{MAX_TTL, START, local};
    use crate::protocol::safety::failover::{Decision, ListedReplica, Listing, PendingGrant};

    fn silent_replica() -> MonitoredReplica {
        MonitoredReplica {
            address: local(2),
            is_promoted: false,
            is_eligible: false,
            silence: MAX_TTL,
            down_after: None,
            replica_for: None,
        }
    }

    #[test]
    fn replica_that_sentinels_may_choose_or_have_chosen_holds_back_grants() {
        let eligible = MonitoredReplica { is_eligible: true, silence: Duration::ZERO, ..silent_replica() };
        let promoted = MonitoredReplica { is_promoted: true, ..silent_replica() };

        for replica in [eligible, promoted] {
            let state = FailoverState::default();
            state.follow(&local(1), vec![replica]);

            // Reconnecting to the same master keeps the known replicas.
            state.follow(&local(1), Vec::new());

            let replicas = &mut state.master().replicas;
            replicas.update(Listing { requested_at: START, replicas: Vec::new() }, START);
            let grant = PendingGrant { ttl: MAX_TTL, node_timeout: MAX_TTL, position: None };
            assert_eq!(replicas.decide(&grant, &Default::default(), START), Decision::Wait);
        }
    }

    #[test]
    fn master_and_its_replicas_are_known() {
        let state = FailoverState::default();
        state.follow(&local(1), vec![silent_replica()]);

        // Another replica joins later, and then leaves its master.
        let joined = ListedReplica { address: local(3), acknowledged: Some(0), lag: Duration::ZERO };
        for replicas in [vec![joined], Vec::new()] {
            state.master().replicas.update(Listing { requested_at: START, replicas }, START);
        }

        assert_eq!([1, 2, 3, 4].map(|port| state.knows(&local(port))), [true, true, true, false]);
    }

    #[test]
    fn polls_speed_up_only_for_shortened_locks_that_depend_on_the_sentinels() {
        let mut state = SuccessionState { has_deducted: true, ..SuccessionState::default() };
        state.evidence.record_listed_sentinels(5);
        state.evidence.follow(vec![local(1)], START);
        assert_eq!(state.polls_per_pause(), 1);

        // No sentinel has listed the replicas, so the master's own list proves nothing.
        state.evidence.record_listing(
            &Listing { requested_at: START, replicas: Vec::new() },
            0,
            MAX_TTL,
            START,
        );
        assert_eq!(state.polls_per_pause(), 3);

        state.has_deducted = false;
        assert_eq!(state.polls_per_pause(), 1);
    }

    #[test]
    fn new_connection_tries_wait_again() {
        let state = FailoverState::default();
        state.follow(&local(1), Vec::new());
        state.master().refuses_wait = true;
        state.follow(&local(1), Vec::new());

        assert!(!state.master().refuses_wait);
    }
}
