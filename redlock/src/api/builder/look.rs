//! Examines nodes without changing them, for operators and before a fleet is created.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::{BuildError, LocksBuilder, refuse_duplicates};
use crate::api::look::{self, FleetView, NodeState};
use crate::api::preflight::{self, Criteria, Finding, FindingKind, Report};
use crate::engine::driver::Driver;
use crate::engine::monitor::NodeMonitor;
use crate::engine::settings::Settings;
use crate::env::{Env, random_number};
use crate::id::LockName;
use crate::node::Node;
use crate::protocol::Quorum;

impl LocksBuilder {
    /// Connects to the nodes and returns them unchanged, to examine them before [`init`](LocksBuilder::init).
    /// Only the settings of this builder are checked. [`Node::standing`] says what is known of a node's
    /// memory, and [`Node::probe`] why a node cannot be reached.
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn look(&self) -> Result<Vec<Arc<dyn Node>>, BuildError> {
        // With `trust_aof` the client would renew the markers of trusted nodes.
        let settings = Settings { trust_aof: false, only_looks: true, ..self.checked_settings()? };
        Quorum::majority(self.nodes.len())?;
        let nodes = self.start_nodes(&self.environment()?, &settings)?;
        refuse_duplicates(&nodes)?;
        // The answers do not matter. Afterwards each node was tried once, and knows its state.
        join_all(nodes.iter().map(|node| Arc::clone(node).probe())).await;
        Ok(nodes)
    }

    /// Checks nodes from [`look`](LocksBuilder::look) as [`Locks::preflight`](crate::Locks::preflight) does.
    /// It also works on nodes that [`build`](LocksBuilder::build) would refuse because their settings differ
    /// from these, such as another `maxExpiration` or node set. That is reported as a finding
    /// ([`FindingKind::Unusable`]). Changes nothing on the nodes.
    ///
    /// Cancel safe: a dropped future leaves nothing behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn preflight(&self, nodes: &[Arc<dyn Node>]) -> Result<Report, BuildError> {
        let settings = self.agreed_settings(self.checked_settings()?, nodes)?;
        let quorum = self.quorum_of(nodes.len())?;
        let env = self.environment()?;
        let mut report = preflight::run(&env, nodes, Criteria::new(quorum, &settings)).await;
        if let Some(monitor) = self.guard(quorum, &settings, &env, nodes) {
            for error in monitor.foreign(nodes) {
                report.add(Finding::new(Some(Arc::clone(&error.node)), FindingKind::Unusable { error }));
            }
            report = report.hindered_by(monitor.obstacles(nodes, env.now()));
        }
        Ok(report)
    }

    /// Connects, and shows the state of all nodes and of these locks on them, for people and reports. Unlike
    /// [`build`](LocksBuilder::build) it changes nothing on the nodes, not even the markers of new ones. Only
    /// the settings of this builder are checked. It waits for every node; a node that does not answer is
    /// shown with the reason.
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn view(&self, names: &[LockName]) -> Result<FleetView, BuildError> {
        const PATIENCE: Duration = Duration::from_secs(2);
        // With `trust_aof` the client would renew the markers of trusted nodes.
        let settings = Settings { trust_aof: false, only_looks: true, ..self.checked_settings()? };
        let quorum = self.quorum_of(self.nodes.len())?;
        let env = self.environment()?;
        let nodes = self.start_nodes(&env, &settings)?;
        refuse_duplicates(&nodes)?;
        let identities = join_all(nodes.iter().map(|node| Arc::clone(node).probe())).await;
        let settings = self.agreed_settings(settings, &nodes)?;
        let guard = self.guard(quorum, &settings, &env, &nodes);
        let driver = Driver::new(env, nodes, quorum, settings.drift_factor, self.protections, None);
        let locks = names.iter().map(|name| look::look_at_all(&driver, name.clone(), PATIENCE));
        let locks = join_all(locks).await;
        let criteria = Criteria::new(quorum, &settings);
        let report =
            preflight::run_on_probed(&driver.env, driver.nodes(), identities.clone(), criteria).await;
        let known = guard.iter().flat_map(|guard| guard.obstacles(driver.nodes(), driver.env.now()));
        let readiness = report.hindered_by(known.collect()).readiness();
        let nodes = driver.nodes().iter().zip(identities);
        let nodes = nodes.map(|(node, identity)| NodeState::of(&**node, identity, &*driver.env)).collect();
        Ok(FleetView { quorum, node_set: settings.node_set, nodes, locks, readiness })
    }

    /// The monitor that judges the nodes' settings, markers and clocks, if the restart guard is on.
    pub(super) fn guard(
        &self,
        quorum: Quorum,
        settings: &Settings,
        env: &Arc<dyn Env>,
        nodes: &[Arc<dyn Node>],
    ) -> Option<NodeMonitor> {
        let ttls = (settings.ttl, settings.max_ttl);
        let (drift, protections) = (settings.drift_factor, self.protections);
        let number = || (random_number(&**env), settings.node_set);
        settings.restart_guard.then(|| NodeMonitor::new(quorum, ttls, drift, protections, nodes, number()))
    }
}
