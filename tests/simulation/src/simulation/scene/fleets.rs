//! The fleet that each server and each lease belongs to.

use std::collections::{BTreeMap, BTreeSet};

use redlock::{Instant, OwnerToken};

use super::{Hold, Scene};
use crate::simulation::faults::Trouble;
use crate::simulation::operators::Procedure;

#[derive(Debug, Default)]
pub(crate) struct Fleets {
    /// The time at which all addresses moved to the other fleet.
    pub(crate) switched: Option<Instant>,
    /// The latest time at which an operator has changed a member's fleet: by `init`, a switch, or
    /// emptying a stray.
    pub(crate) changed: Option<Instant>,
    /// Whether the marker that is being written only imitates a node without the restart guard.
    /// Unlike `init`, it founds no fleet, so holders cannot know of it and may restore their keys.
    pub(crate) is_unguarded_loss: bool,
    /// The fleet in which each node was last admitted.
    pub(crate) admitted_in: BTreeMap<usize, u64>,
    /// The servers that were ever [astray](Scene::is_astray).
    pub(crate) strays: BTreeSet<usize>,
    /// The servers that store a roster.
    pub(super) with_roster: BTreeSet<usize>,
    /// No process starts before this time.
    pub(crate) next_start: Instant,
    /// The owners whose keys the latest `redlock init` could see.
    pub(super) visible: Vec<OwnerToken>,
}

impl Scene {
    /// Whether a server is in the other fleet, and has no member's address.
    pub(crate) fn is_foreign(&self, node: usize) -> bool {
        self.fleets.switched.is_none() && self.setting.other_fleet().contains(&node)
    }

    /// Whether the other fleet has a quorum of a process's list.
    pub(crate) fn has_foreign_quorum(&self, process: usize) -> bool {
        let list = self.list_of(process);
        list.addresses.iter().filter(|&&address| self.is_foreign(address)).count() >= list.quorum()
    }

    /// Whether a quorum of the other fleet has granted a lock. It excludes no client of the
    /// members.
    pub(crate) fn is_foreign_hold(&self, hold: &Hold) -> bool {
        self.leases[&hold.owner].foreign_grants.len() >= self.quorum_of(hold.process)
    }

    /// Whether `redlock wait` has made a member a fleet of its own.
    pub(crate) fn is_astray(&self, node: usize) -> bool {
        self.setting.has_procedure(Procedure::WaitCommand)
            && self.marker(node).is_some_and(|marker| marker.node_set.nodes == 1)
    }

    /// Whether the members are admitted in several fleets, and that of this one has no quorum. That
    /// happens if a majority loses its data while the others are cut off.
    pub(crate) fn is_outvoted(&self, node: usize) -> bool {
        if !self.setting.suffers(Trouble::Forget) {
            return false;
        }
        let Some(own) = self.voting_fleet(node) else { return false };
        let fleets = self.nodes().filter_map(|node| self.voting_fleet(node));
        fleets.clone().any(|fleet| fleet != own)
            && fleets.filter(|&fleet| fleet == own).count() < self.sets.latest().quorum()
    }

    /// The fleet in which a server is admitted.
    pub(crate) fn voting_fleet(&self, node: usize) -> Option<u64> {
        self.marker(node).and_then(|marker| marker.floor.map(|_| marker.node_set.fleet))
    }

    /// Whether a client reaches nodes of two fleets that have admitted nodes, and the hidden nodes
    /// could give each of them a quorum. Any step of that client could take a vote from the quorum
    /// of others.
    pub(crate) fn has_undecidable_view(&self, client: usize) -> bool {
        let reached = || self.nodes().filter(|node| !self.faulty[client].contains(node));
        let may_serve = |&fleet: &u64| {
            let others = reached().filter(|&node| self.fleet_of(node) != Some(fleet));
            self.nodes().len() - others.count() >= self.sets.latest().quorum()
        };
        let has_voter = |&fleet: &u64| self.nodes().any(|node| self.voting_fleet(node) == Some(fleet));
        let fleets: BTreeSet<_> =
            reached().filter_map(|node| self.fleet_of(node)).filter(has_voter).filter(may_serve).collect();
        self.setting.suffers(Trouble::Forget) && fleets.len() > 1
    }

    /// Whether a failed `redlock init` has left a member in a fleet of its own, and the operator
    /// has not repeated it. Only that command writes a marker before the roster.
    pub(crate) fn is_left_by_init(&self, node: usize) -> bool {
        self.setting.has_procedure(Procedure::InitCommand)
            && self.is_outvoted(node)
            && !self.fleets.with_roster.contains(&node)
    }

    pub(crate) fn has_stray(&self) -> bool {
        self.nodes().any(|node| self.is_astray(node))
    }

    /// Whether a process has started before the addresses moved to the other fleet.
    pub(crate) fn saw_switch(&self, process: usize) -> bool {
        self.fleets.switched >= Some(self.processes[process].started)
    }

    /// Excuses the leases that a node may have forgotten, unless `init` could see them.
    pub(super) fn on_init(&mut self, node: usize) {
        if self.forgot[node].take().is_some() {
            self.fleets.changed = Some(self.now);
        }
        for (owner, lease) in &mut self.leases {
            lease.is_overlooked |=
                Some(lease.sent) <= self.emptied[node] && !self.fleets.visible.contains(owner);
        }
    }
}
