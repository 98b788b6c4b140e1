//! Prepares a change of the node set. The builder may have the configuration from either before or
//! after the change.

use std::sync::Arc;

use super::{BuildError, LocksBuilder, NodeConfig, Source, WaitFor};
use crate::api::node_set::{NodeChange, NodeSetChange, NodeSetError};
use crate::engine::node_set::Change;
use crate::node::Node;
use crate::protocol::Quorum;
use crate::protocol::safety::membership::change::{Plan, Role};
use crate::protocol::safety::restart::RestartGuard;

/// # Changing nodes
impl LocksBuilder {
    /// Prepares to add or remove a node **while locks are held**. This builder must have the list
    /// of nodes and the [node set number](LocksBuilder::node_set) that the clients use before the
    /// change. To continue a change that is in progress, it may instead have the list and number
    /// from after the change.
    ///
    /// Connects to the nodes without changing anything yet. All nodes must keep markers
    /// ([`restart_guard`](LocksBuilder::restart_guard)), and the quorum must be a majority. To
    /// replace a node, remove it first, and add the other one when that is finished.
    ///
    /// Cancel safe: a dropped future leaves nothing behind.
    ///
    /// # Errors
    /// [`NodeSetError`] if the configuration is wrong, or does not fit the change.
    pub async fn change_nodes(self, change: NodeChange) -> Result<NodeSetChange, NodeSetError> {
        let settings = self.validated_settings()?;
        let env = self.environment()?;
        let mut nodes = self.start_and_probe(&env, &settings, WaitFor::All).await?.nodes;

        // The change assumes a majority quorum in both the old and the new set.
        if self.quorum.is_some_and(|quorum| !is_majority(quorum, nodes.len())) {
            return Err(NodeSetError::NotMajority);
        }

        // Other clients may use a larger quorum than this builder. The change would lock them out.
        if stores_larger_quorum(&nodes) {
            return Err(NodeSetError::NotMajority);
        }

        let settings = self.agreed_settings(settings, &nodes)?;

        let (text, adds) = match &change {
            NodeChange::Add(text) => (text, true),
            NodeChange::Remove(text) => (text, false),
        };
        let mut sources = self.nodes.clone();
        let mut listed_at = nodes.iter().position(|node| node.address() == text.trim_ascii());

        // The text may be the URL of a node that is already listed. Start the node to get its
        // address, and compare that.
        if listed_at.is_none() {
            let mut config = self.complete(self.config_of_url(text)?);
            config.refuse_damaged_location()?;
            self.refuse_missing_tls(&mut config)?;

            let node = config.start(nodes.len(), &env, &settings, self.protections, &mut Vec::new())?;
            listed_at = nodes.iter().position(|known| known.address() == node.address());
            if listed_at.is_none() {
                // Ignore the reply. The probe only ensures that the node has tried to connect, so
                // that its state is known.
                let _ = Arc::clone(&node).probe().await;
                nodes.push(node);
                sources.push(Source::Config(config));
            }
        }

        // From here on, `nodes` has the members of both sets.
        let changing = listed_at.unwrap_or(nodes.len() - 1);

        // The list is the old one if it lacks the node to be added, or contains the node to be
        // removed.
        let has_old_list = listed_at.is_some() != adds;
        let Some(number) = new_set_number(settings.node_set, has_old_list) else {
            let node = nodes.get(changing).map_or(text.as_str(), |node| node.address()).to_owned();
            return Err(if adds { NodeSetError::AlreadyIn { node } } else { NodeSetError::NotIn { node } });
        };

        if let [only] = nodes.as_slice()
            && !adds
        {
            return Err(NodeSetError::OnlyNode { node: only.address().to_owned() });
        }

        let all = Quorum::majority(nodes.len()).map_err(BuildError::from)?;
        let others = Quorum::majority(nodes.len() - 1).map_err(BuildError::from)?;
        let role = if adds { Role::Joins } else { Role::Leaves };
        let before = if adds { others } else { all };
        let quorum = if adds { all } else { others };
        let new =
            RestartGuard::new(0, number, quorum, settings.max_ttl, settings.drift_factor, self.protections);
        let plan = Plan { changed: (changing, role), before, new };

        if !adds {
            sources.remove(changing);
        }
        // A stated quorum is the majority of the old set.
        let after = Self { nodes: sources, quorum: None, ..self.clone() }.node_set(number);

        let driver = self.driver(env, nodes, all, &settings, None);
        Ok(NodeSetChange { change: Change { driver, plan, has_old_list, gone: Vec::new() }, after })
    }

    /// Completes a URL's settings from the first node, as [`NodeConfig::completed_by`] describes.
    /// The connect timeout becomes the longest one among the listed nodes, whatever their store.
    fn complete(&self, mut config: NodeConfig) -> NodeConfig {
        if let Some(first) = self.node_configs().next() {
            config = config.completed_by(&first);
        }

        if let Some(access) = config.access_mut() {
            let timeouts =
                self.node_configs().filter_map(|mut node| Some(node.access_mut()?.connect_timeout));
            access.connect_timeout = timeouts.max().unwrap_or(access.connect_timeout);
        }

        config.with_likely_scheme(self.likely_scheme())
    }
}

fn is_majority(quorum: usize, nodes: usize) -> bool {
    Quorum::majority(nodes).is_ok_and(|majority| majority.size() == quorum)
}

/// Whether most of the admitted nodes store a quorum above a majority. A stray node of another
/// fleet does not decide this, so that it can still be removed.
fn stores_larger_quorum(nodes: &[Arc<dyn Node>]) -> bool {
    let admitted: Vec<_> = nodes.iter().filter_map(|node| node.memory_status().admitted()).collect();
    let larger =
        admitted.iter().filter(|stored| !is_majority(stored.quorum as usize, stored.nodes as usize)).count();
    larger > admitted.len() / 2
}

/// The number of the node set after the change. Returns `None` if such a change is impossible.
fn new_set_number(configured: u64, has_old_list: bool) -> Option<u64> {
    if has_old_list {
        return configured.checked_add(1);
    }

    // The builder already has the configuration from after the change. Its number cannot be 0,
    // because every change increases the number.
    if configured == 0 {
        return None;
    }

    Some(configured)
}
