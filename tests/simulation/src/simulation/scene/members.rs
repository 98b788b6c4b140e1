//! Questions about lists and their servers, answered by the truth.

use std::sync::Arc;

use futures::FutureExt as _;
use redlock::node::{Marker, MemoryStatus, Node, PeriodRequest, PeriodScope, Stage};
use redlock::{Instant, LockName};

use super::Scene;
use crate::simulation::sets::List;

impl Scene {
    pub(super) fn on_move(&mut self, address: usize, from: usize, to: usize, is_outdated: bool) {
        let is_member = self.resolver.nodes_of(self.sets.latest()).contains(&to);
        self.alias = is_member.then_some((address, from));
        self.resolver.bind(address, to);
        self.outdated[to] = self.nodes[to].incarnation().filter(|_| is_outdated);
        self.emptied[to] = Some(self.now);
        self.moved = Some(self.now);
        self.health.reconfigured = self.now;
    }

    pub(crate) fn fleet_of(&self, node: usize) -> Option<u64> {
        Some(self.marker(node)?.node_set.fleet)
    }

    pub(crate) fn marker(&self, node: usize) -> Option<Marker> {
        match self.nodes[node].memory_status() {
            MemoryStatus::Marked(marker) => Some(marker),
            _ => None,
        }
    }

    pub(crate) fn list_of(&self, process: usize) -> &List {
        &self.processes[process].list
    }

    pub(crate) fn quorum_of(&self, process: usize) -> usize {
        self.list_of(process).quorum()
    }

    /// The distinct servers behind the list of a process.
    pub(crate) fn members_of(&self, process: usize) -> Vec<usize> {
        self.resolver.nodes_of(self.list_of(process))
    }

    /// The servers whose address has returned to them, and that still have their earlier data.
    pub(crate) fn returned_nodes(&self) -> impl Iterator<Item = usize> {
        self.nodes().filter(|&node| self.has_returned(node))
    }

    pub(crate) fn has_returned(&self, node: usize) -> bool {
        self.outdated[node].is_some() && self.outdated[node] == self.nodes[node].incarnation()
    }

    /// Whether a server's grants count for the clients of a list.
    pub(crate) fn serves(&self, node: usize, list: &List) -> bool {
        let serves = |marker: Marker| marker.floor.is_some() && marker.node_set.serves(list.number as u64);
        self.marker(node).is_some_and(serves)
            && !self.has_returned(node)
            && !self.is_astray(node)
            && !self.is_outvoted(node)
            && !self.evicts(node)
    }

    /// Whether a server's marker shuts out the clients of a list.
    pub(crate) fn refuses(&self, node: usize, list: &List) -> bool {
        let number = list.number as u64;
        self.marker(node)
            .is_some_and(|marker| marker.node_set.epoch > number && !marker.node_set.serves(number))
    }

    pub(crate) fn has_later_marker(&self, list: &List) -> bool {
        self.nodes()
            .filter_map(|node| self.marker(node))
            .any(|marker| marker.node_set.epoch > list.number as u64)
    }

    pub(crate) fn serving_nodes(&self, list: &List) -> usize {
        self.resolver.nodes_of(list).into_iter().filter(|&node| self.serves(node, list)).count()
    }

    /// Whether a list was issued, and each of its addresses is a distinct server that serves it.
    pub(crate) fn is_whole(&self, list: &List) -> bool {
        self.sets.is_issued(list) && self.serving_nodes(list) == list.addresses.len()
    }

    /// Whether a list is whole, and no change from or to it is under way.
    pub(crate) fn is_settled(&self, list: &List) -> bool {
        self.is_whole(list) && self.has_settled_markers(list) && !self.has_later_marker(list)
    }

    fn has_settled_markers(&self, list: &List) -> bool {
        let mut markers = self.resolver.nodes_of(list).into_iter().filter_map(|node| self.marker(node));
        markers.all(|Marker { node_set: config, .. }| {
            config.epoch == list.number as u64 && config.stage == Stage::Settled
        })
    }

    /// Whether a process has a right list, and no address or node set has changed from `since`
    /// until now.
    pub(crate) fn has_steady_list(&self, process: usize, since: Instant) -> bool {
        self.health.reconfigured <= since
            && self.alias.is_none()
            && self.sets.is_issued(self.list_of(process))
    }

    /// As [`Scene::has_steady_list`], and no marker of its servers belongs to another set or to a
    /// change.
    pub(crate) fn has_settled_list(&self, process: usize, since: Instant) -> bool {
        self.has_steady_list(process, since)
            && self.has_settled_markers(self.list_of(process))
            && self.returned_nodes().next().is_none()
    }

    /// The version of the period record of a key on a node.
    pub(crate) fn period_version(&self, node: usize, key: &LockName) -> Option<u64> {
        let record = Arc::clone(&self.nodes[node])
            .period(PeriodScope::OwnPrefix, PeriodRequest::read(key.clone()))
            .now_or_never()?;
        Some(record.ok()??.version())
    }

    /// The keys of all prefixes that have a period record, with the version that a quorum of a list
    /// stores.
    pub(crate) fn period_records(&self, list: &List) -> Vec<(LockName, u64)> {
        let nodes = self.resolver.nodes_of(list);
        let pages = nodes.iter().filter_map(|&node| {
            Arc::clone(&self.nodes[node]).list_periods(PeriodScope::OwnPrefix).now_or_never()
        });
        let mut keys: Vec<_> = pages.flatten().flat_map(|page| page.names).collect();
        keys.sort();
        keys.dedup();
        let stored = |key: LockName| {
            let mut versions: Vec<_> =
                nodes.iter().filter_map(|&node| self.period_version(node, &key)).collect();
            versions.sort_unstable();
            Some((key, *versions.iter().nth_back(list.quorum() - 1)?))
        };
        keys.into_iter().filter_map(stored).collect()
    }
}
