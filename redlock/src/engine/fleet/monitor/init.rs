//! Admits all nodes at once, because the operator states that nobody holds a lock. Several clients
//! may do so at the same time.
//!
//! An admitted node may grant locks. A fleet is a group of nodes whose markers share a random id.

use std::time::Duration;

use futures::future::BoxFuture;

use super::{NodeMonitor, new_incarnation};
use crate::engine::fleet::Driver;
use crate::id::{Members, MemoryStatus, NodeSetConfig, Roster};
use crate::node::{Mark, MarkRequest, NodeError, NodeErrorKind};
use crate::protocol::NodeMask;
use crate::protocol::safety::restart::most_frequent;

/// The maximum number of passes of `init`. It normally takes three: create the fleet on one node,
/// copy it to the others, and confirm the result. Conflicts with other clients add more.
const MAX_PASSES: u32 = 50;
/// The pause after a conflict grows by this much with each pass.
const PAUSE: Duration = Duration::from_millis(4);

impl NodeMonitor<'_> {
    /// Whether `init` would change a marker, judging by the cached state.
    pub(crate) fn needs_init(&self) -> bool {
        let statuses = self.driver.statuses();
        let mut guarded = statuses.iter().filter(|&&status| status != MemoryStatus::Unguarded);

        match self.existing_fleet(&statuses) {
            Some(config) => guarded.any(|status| status.admitted() != Some(config)),
            None => guarded.next().is_some(),
        }
    }

    /// The configuration for joining an existing fleet, or `None` if no admitted node has this
    /// client's settings. If such nodes are in several fleets, picks the fleet with the most of
    /// them.
    fn existing_fleet(&self, statuses: &[MemoryStatus]) -> Option<NodeSetConfig> {
        let wanted = self.restart_guard.rules.wanted;
        let admitted = statuses.iter().filter_map(|status| status.admitted());
        let fitting: Vec<_> = admitted.filter(|theirs| theirs.has_settings_of(&wanted)).collect();
        Some(NodeSetConfig { fleet: most_frequent(&fitting)?, ..wanted })
    }

    /// Admits all nodes into a single fleet with this client's settings. This takes several passes,
    /// each of which reads all markers and writes only if every node replied. A failure does not
    /// undo earlier writes.
    pub(crate) fn init(&self) -> BoxFuture<'_, Result<(), Vec<NodeError>>> {
        Box::pin(async move {
            let env = &self.driver.env;
            // The errors to return if we run out of passes.
            let mut unfinished = Vec::new();

            let mut far_ahead = None;
            for pass in 1..=MAX_PASSES {
                match self.init_pass(&mut far_ahead).await {
                    // A pass without a write shows that all nodes are admitted.
                    Ok(marked) if marked.is_empty() => {
                        // The operator guarantees that nobody holds a lock, so there is no need to
                        // wait for the previous fleet.
                        self.restart_guard.state().verdicts.forget_home();
                        let has_changed_markers = pass > 1;
                        return self.start_roster(has_changed_markers).await;
                    }
                    Ok(marked) => {
                        unfinished = marked.into_iter().map(|node| conflict(self.driver, node)).collect();
                    }
                    // Pause and retry, because another client may be changing the same markers.
                    Err(errors) if errors.iter().all(|error| error.kind == NodeErrorKind::NotReady) => {
                        env.sleep_until(env.now().saturating_add(PAUSE * pass)).await;
                        unfinished = errors;
                    }
                    Err(errors) => return Err(errors),
                }
            }

            Err(unfinished)
        })
    }

    /// Resets the roster to this client's list, if the list has new members or the roster has
    /// leftovers from a node set change.
    async fn start_roster(&self, has_changed_markers: bool) -> Result<(), Vec<NodeError>> {
        let nodes = self.driver.nodes();
        let Some(marker) = nodes.iter().find_map(|node| node.memory_status().marker()) else { return Ok(()) };
        let fleet = marker.node_set.fleet;
        let number = self.restart_guard.rules.wanted.epoch;
        let list = Members::of(nodes.iter().map(|node| node.address()));

        let copies: Vec<Roster> = (0..nodes.len())
            .filter_map(|node| self.restart_guard.state().verdicts.roster(node).roster().cloned())
            .collect();
        let known = Roster::merged(fleet, &copies);

        let has_later_set = known.latest() > Some(number);
        // An unfinished change can leave a `plan` for a set that was never opened, or an `outside`
        // mark that keeps a server from voting.
        let has_trace_of_change =
            copies.iter().any(|copy| copy.plan.is_some() || copy.outside == Some(number));
        let is_list_known = known.set(number).is_some_and(|members| members.covers(&list));
        let has_new_members = has_changed_markers && !is_list_known;
        if !has_later_set && !has_trace_of_change && !has_new_members {
            return Ok(());
        }

        let mut roster = Roster::empty(fleet);
        roster.add(number, &list);
        let failed =
            self.write_rosters(0..nodes.len(), self.driver.admin_timeout(), |_| roster.clone()).await;
        if !failed.is_empty() {
            return Err(failed.into_iter().map(|(_, error)| error).collect());
        }
        Ok(())
    }

    /// Reads all markers and takes the next step. Returns the nodes that were written to.
    ///
    /// The first pass that hears every node sets `far_ahead`. Later passes could not tell these
    /// nodes from ones that have granted locks, because `init` admits them too.
    async fn init_pass(&self, far_ahead: &mut Option<NodeMask>) -> Result<Vec<usize>, Vec<NodeError>> {
        let timeout = self.driver.admin_timeout();
        let replies = self.driver.probe_each(0..self.restart_guard.rules.quorum.nodes(), timeout).await;

        let mut bounds = Vec::new();
        let mut servers = Vec::new();
        let mut errors = Vec::new();
        for (node, reply) in replies {
            match reply {
                Ok(identity) if self.driver.is_current(node, &identity) => {
                    bounds.push((node, identity.ceiling.unwrap_or(0)));
                    servers.push((identity.instance, self.driver.nodes()[node].address(), node));
                }
                Ok(_) => errors.push(conflict(self.driver, node)),
                Err(error) => errors.push(error),
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }

        // The floor keeps new fencing tokens above the counters of every node.
        let far_ahead = *far_ahead.get_or_insert_with(|| self.far_ahead());
        bounds.retain(|&(node, _)| !far_ahead.contains(node));
        let floor = bounds.iter().map(|&(_, bound)| bound).max().unwrap_or(0);

        // Sort the servers, so that all clients pick the same first one however they list or name
        // them.
        servers.sort_unstable();
        let requests = self.init_requests(servers.iter().map(|&(.., node)| node), floor);
        let marked = requests.iter().map(|&(node, _)| node).collect();

        let errors = self.driver.mark(requests, timeout).await;
        if errors.is_empty() { Ok(marked) } else { Err(errors) }
    }

    /// The requests that admit these nodes to the existing fleet, or create a fleet if there is
    /// none.
    fn init_requests(&self, nodes: impl Iterator<Item = usize>, floor: u64) -> Vec<(usize, MarkRequest)> {
        let statuses = self.driver.statuses();
        let mut guarded = nodes.filter(|&node| statuses[node] != MemoryStatus::Unguarded);

        let Some(config) = self.existing_fleet(&statuses) else {
            // Create the fleet on the first node only, so that just one of several concurrent
            // clients succeeds.
            let Some(first) = guarded.next() else { return Vec::new() };
            let mark = Mark::Init { incarnation: new_incarnation(self.driver), floor };
            return vec![(first, MarkRequest::new(self.restart_guard.rules.wanted, mark))];
        };

        let mut requests = Vec::new();
        for node in guarded {
            if statuses[node].admitted() == Some(config) {
                continue;
            }

            // To move a node out of another fleet, the request must name its current incarnation.
            let incarnation = statuses[node].incarnation().unwrap_or_else(|| new_incarnation(self.driver));
            requests.push((node, MarkRequest::new(config, Mark::Init { incarnation, floor })));
        }
        requests
    }
}

fn conflict(driver: &Driver, node: usize) -> NodeError {
    let detail = "another client keeps changing its marker; stop clients that have other settings";
    NodeError::not_applied(&driver.nodes()[node].address().into(), NodeErrorKind::NotReady, detail)
}
