//! Admits all nodes at once, because the operator states that nobody holds a lock. Several clients may do so
//! at the same time.

use std::time::Duration;

use futures::future::BoxFuture;

use super::{NodeMonitor, new_incarnation};
use crate::compact::SortFew as _;
use crate::engine::fleet::Driver;
use crate::id::{Incarnation, Members, MemoryStatus, NodeSetConfig, Roster};
use crate::node::{Mark, MarkRequest, NodeError, NodeErrorKind};
use crate::protocol::safety::restart::most_frequent;

/// An undisturbed `init` takes three passes. Each marker that another client changes may cost some more.
const MAX_PASSES: u32 = 50;
/// The pause after a conflict grows by this much with each pass.
const PAUSE: Duration = Duration::from_millis(4);

impl NodeMonitor<'_> {
    /// Whether `init` would change a marker, by what is known without a request.
    pub(crate) fn needs_init(&self) -> bool {
        let statuses: Vec<_> = self.driver.nodes().iter().map(|node| node.standing()).collect();
        let config = self.existing_fleet(&statuses);
        statuses.iter().any(|status| {
            *status != MemoryStatus::Unguarded && (config.is_none() || status.admitted() != config)
        })
    }

    /// This client's configuration, in the fleet of most nodes that are admitted with it.
    fn existing_fleet(&self, statuses: &[MemoryStatus]) -> Option<NodeSetConfig> {
        let wanted = self.health.guard.wanted;
        let admitted = statuses.iter().filter_map(|status| status.admitted());
        let fitting: Vec<_> = admitted.filter(|theirs| theirs.has_settings_of(&wanted)).collect();
        Some(NodeSetConfig { fleet: most_frequent(&fitting)?, ..wanted })
    }

    /// Admits every node in one fleet with this client's settings. Changes nothing unless every node replies.
    pub(crate) fn init(&self) -> BoxFuture<'_, Result<(), Vec<NodeError>>> {
        Box::pin(async move {
            let mut unfinished = Vec::new();
            for pass in 1..=MAX_PASSES {
                unfinished = match self.init_pass().await {
                    Ok(marked) if marked.is_empty() => {
                        self.health.state().verdicts.forget_home();
                        return self.start_roster(pass > 1).await;
                    }
                    Ok(marked) => marked.into_iter().map(|node| conflict(self.driver, node)).collect(),
                    Err(errors) if errors.iter().all(|error| error.kind == NodeErrorKind::NotReady) => {
                        self.driver.env.sleep_until(self.driver.env.now().saturating_add(PAUSE * pass)).await;
                        errors
                    }
                    Err(errors) => return Err(errors),
                };
            }
            Err(unfinished)
        })
    }

    /// Makes this client's list the only one of the fleet, if it has new members or a change of the node set is left.
    async fn start_roster(&self, has_changed_markers: bool) -> Result<(), Vec<NodeError>> {
        let nodes = self.driver.nodes();
        let fleet = nodes.iter().find_map(|node| Some(node.standing().marker()?.charter.fleet));
        let Some(fleet) = fleet else { return Ok(()) };
        let number = self.health.guard.wanted.epoch;
        let list = Members::of(nodes.iter().map(|node| node.address()));
        let copies: Vec<Roster> = (0..nodes.len())
            .filter_map(|node| self.health.state().verdicts.roster(node).roster().cloned())
            .collect();
        let known = Roster::merged(fleet, &copies);
        let has_change = known.latest() > Some(number)
            || copies.iter().any(|copy| copy.plan.is_some() || copy.outside == Some(number));
        let has_new_members =
            has_changed_markers && !known.set(number).is_some_and(|members| members.covers(&list));
        if !has_change && !has_new_members {
            return Ok(());
        }
        let mut roster = Roster::empty(fleet);
        roster.add(number, &list);
        let failed =
            self.write_rosters(0..nodes.len(), self.driver.admin_timeout(), |_| roster.clone()).await;
        if failed.is_empty() { Ok(()) } else { Err(failed.into_iter().map(|(_, error)| error).collect()) }
    }

    /// Reads all markers and takes the next step. Returns the nodes that were written to.
    async fn init_pass(&self) -> Result<Vec<usize>, Vec<NodeError>> {
        let (mut floor, mut nodes, mut errors) = (0, Vec::new(), Vec::new());
        for (node, reply) in
            self.driver.probe_each(0..self.health.guard.quorum.nodes(), self.driver.admin_timeout()).await
        {
            match reply {
                Ok(identity) if self.driver.is_current(node, &identity) => {
                    floor = floor.max(identity.ceiling.unwrap_or(0));
                    nodes.push((identity.instance, self.driver.nodes()[node].address(), node));
                }
                Ok(_) => errors.push(conflict(self.driver, node)),
                Err(error) => errors.push(error),
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        // Clients may list the servers in different orders, and by different names.
        nodes.sort_few_by_key(Clone::clone);
        let statuses: Vec<_> = self.driver.nodes().iter().map(|node| node.standing()).collect();
        let mut guarded =
            nodes.iter().map(|&(.., node)| node).filter(|&node| statuses[node] != MemoryStatus::Unguarded);
        let request = |config, incarnation: Option<Incarnation>| {
            let incarnation = incarnation.unwrap_or_else(|| new_incarnation(self.driver));
            MarkRequest::new(config, Mark::Init { incarnation, floor })
        };
        let requests: Vec<_> = match self.existing_fleet(&statuses) {
            // Create a fleet on the first node alone. Of several clients only one succeeds.
            None => {
                Vec::from_iter(guarded.next().map(|node| (node, request(self.health.guard.wanted, None))))
            }
            // A node leaves another fleet only for a request that names its incarnation.
            Some(config) => guarded
                .filter(|&node| statuses[node].admitted() != Some(config))
                .map(|node| (node, request(config, statuses[node].incarnation())))
                .collect(),
        };
        let marked = requests.iter().map(|&(node, _)| node).collect();
        let errors = self.driver.mark(requests, self.driver.admin_timeout()).await;
        if errors.is_empty() { Ok(marked) } else { Err(errors) }
    }
}

fn conflict(driver: &Driver, node: usize) -> NodeError {
    let detail = "another client keeps changing its marker; stop clients that have other settings";
    NodeError::without_effect(&driver.nodes()[node].address().into(), NodeErrorKind::NotReady, detail)
}
