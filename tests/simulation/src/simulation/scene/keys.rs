//! The keys that the nodes store.

use redlock::node::LockMode;
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, OwnerToken};

use super::{Lease, Scene, time_of};
use crate::simulation::event::Ran;
use crate::simulation::operators::Procedure;

/// The owner of a name on a node, and the node's time until which it has the name at least.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Promise {
    pub(crate) owner: OwnerToken,
    pub(crate) mode: LockMode,
    pub(crate) until: Instant,
}

impl Scene {
    /// The promises for a name that bind a node now: to one writer, or to readers.
    pub(crate) fn promised(&self, node: usize, name: &LockName) -> impl Iterator<Item = Promise> {
        self.promises[node]
            .get(name)
            .into_iter()
            .flatten()
            .filter(move |promise| time_of(&self.nodes[node]) < promise.until)
            .copied()
    }

    /// All keys on all nodes: node, name and owner.
    pub(crate) fn stored(&self) -> impl Iterator<Item = (usize, &LockName, OwnerToken)> {
        self.nodes().filter(|&node| !self.promises[node].is_empty()).flat_map(move |node| {
            let now = time_of(&self.nodes[node]);
            let all =
                self.promises[node].iter().flat_map(|(name, all)| all.iter().map(move |one| (name, one)));
            let live = all.filter(move |(_, promise)| now < promise.until);
            live.map(move |(name, promise)| (node, name, promise.owner))
        })
    }

    /// All keys that are no tombstones: node, owner and lease.
    pub(crate) fn stored_leases(&self) -> impl Iterator<Item = (usize, OwnerToken, &Lease)> {
        self.stored().filter_map(|(node, _, owner)| Some((node, owner, self.leases.get(&owner)?)))
    }

    /// Whether a node keeps others out for this owner, also by its tombstone.
    pub(crate) fn keeps(&self, node: usize, name: &LockName, owner: OwnerToken) -> bool {
        self.promised(node, name).any(|promise| promise.owner == owner || promise.owner == owner.tombstone())
    }

    /// The number of nodes that do.
    pub(crate) fn nodes_of(&self, name: &LockName, owner: OwnerToken) -> usize {
        self.nodes().filter(|&node| self.keeps(node, name, owner)).count()
    }

    /// Whether no node has the key.
    pub(crate) fn is_free(&self, name: &LockName) -> bool {
        self.nodes().all(|node| self.promised(node, name).next().is_none())
    }

    /// Whether no node has the key for a writer.
    pub(crate) fn is_readable(&self, name: &LockName) -> bool {
        !self.nodes().any(|node| self.has_writer(node, name))
    }

    pub(crate) fn has_writer(&self, node: usize, name: &LockName) -> bool {
        self.promised(node, name).any(|promise| promise.mode == LockMode::Exclusive)
    }

    /// Adds a grant to its lease. Only those of fit members count for a quorum.
    fn count_grant(&mut self, ran: &Ran) {
        let (node, fleet, is_foreign) = (ran.node, self.fleet_of(ran.node), self.is_foreign(ran.node));
        let is_fit = !(is_foreign || self.has_returned(node) || self.is_astray(node) || self.evicts(node));
        let Some(lease) = self.leases.get_mut(&ran.owner) else { return };
        let issued = &self.sets.issued[self.processes[lease.process].list.number];
        let is_stranger =
            self.setting.has_procedure(Procedure::EditList) && !issued.addresses.contains(&node);
        lease.fleets.extend(fleet);
        if ran.op == Op::Acquire {
            lease.granted_by.extend((is_fit && !is_stranger).then_some(node));
            lease.foreign_grants.extend(is_foreign.then_some(node));
            lease.counters.extend(ran.after.counter);
        }
    }

    pub(super) fn on_grant(&mut self, ran: &Ran) {
        self.counters[ran.node].insert(ran.name.clone(), ran.after.counter.unwrap_or(0));
        if ran.op == Op::Raise {
            return;
        }
        self.count_grant(ran);
        // A node reports its time in microseconds.
        let until = Instant::from_nanos((ran.node_time + ran.ttl.get()).as_nanos() / 1_000 * 1_000);
        let promises = self.promises[ran.node].entry(ran.name.clone()).or_default();
        promises.retain(|earlier| ran.node_time < earlier.until);
        let is_own = |earlier: &Promise| {
            earlier.owner == ran.owner || (ran.op == Op::Mark && earlier.owner.tombstone() == ran.owner)
        };
        let own = promises.iter().position(is_own).map(|at| promises.remove(at));
        let until = own.map_or(until, |own| own.until.max(until));
        promises.push(Promise { owner: ran.owner, mode: ran.mode, until });
    }
}
