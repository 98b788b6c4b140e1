//! Examines nodes without changing them, for operators and before a fleet is created.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::{BuildError, LocksBuilder, Source, WaitFor, refuse_duplicates};
use crate::api::inspector::Inspector;
use crate::engine::fleet::voting::health::NodeHealth;
use crate::engine::fleet::voting::preflight::{self, Criteria, Depth, Report};
use crate::engine::fleet::{Driver, start};
use crate::engine::period;
use crate::engine::query::look::{self, FleetView, NodeState};
use crate::engine::settings::Settings;
use crate::env::{Env, random_number};
use crate::id::LockName;
use crate::node::{Finding, FindingKind, Identity, Node, NodeError};
use crate::protocol::Quorum;

/// How long a node may take to reply to [`LocksBuilder::view`], unless the node timeout is longer.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// How many names it inspects side by side.
const MAX_LOOKS: usize = 256;

/// # Inspecting nodes
impl LocksBuilder {
    /// Connects a client that only reads. It refuses the same settings and nodes as [`build`](LocksBuilder::build),
    /// but needs no quorum: without one, its queries report that the result is unknown.
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting or node is wrong.
    pub async fn inspector(&self) -> Result<Inspector, BuildError> {
        let (quorum, env) = (self.quorum_of(self.nodes.len())?, self.environment()?);
        let nodes = self.start_nodes(&env, &self.read_only_settings()?)?;
        // Slow nodes get as much time to connect as in a start that needs a quorum.
        start::probe_quorum(&*env, &nodes, quorum, false).await;
        let (driver, settings) = self.check_start(&env, &nodes).await?;
        Ok(Inspector(self.start(driver, settings)))
    }

    fn read_only_settings(&self) -> Result<Settings, BuildError> {
        Ok(Settings { only_looks: true, ..self.checked_settings()? })
    }

    /// Runs the checks of [`build`](LocksBuilder::build) on nodes that are started, and writes nothing.
    async fn check_start(
        &self,
        env: &Arc<dyn Env>,
        nodes: &[Arc<dyn Node>],
    ) -> Result<(Arc<Driver>, Settings), BuildError> {
        let started = nodes.iter().cloned().map(Source::Ready).collect();
        let mut client =
            Self { nodes: started, env: Some(Arc::clone(env)), ..self.clone() }.start_without_quorum();
        client.settings.only_looks = true;
        let (driver, settings) = client.connect(WaitFor::Quorum).await?;
        match driver.health.as_ref().map(|health| health.foreign(nodes)) {
            Some(nodes) if !nodes.is_empty() => Err(BuildError::Misconfigured { nodes }),
            _ => Ok((driver, settings)),
        }
    }

    /// Adds why a client would not start, unless the report already shows that waiting does not bring a lock.
    async fn with_start_error(&self, report: Report, env: &Arc<dyn Env>, nodes: &[Arc<dyn Node>]) -> Report {
        let readiness = report.readiness();
        if readiness.ready_in().is_none() && !readiness.is_new() {
            return report;
        }
        report.with_start_error(self.check_start(env, nodes).await.err().map(|error| error.to_string()))
    }

    /// Connects to the nodes and returns them unchanged, to examine them before [`init`](LocksBuilder::init).
    /// Only the settings of this builder are checked. [`Node::standing`] says what is known of a node's
    /// memory, and [`Node::probe`] why a node cannot be reached.
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn look(&self) -> Result<Vec<Arc<dyn Node>>, BuildError> {
        let settings = self.read_only_settings()?;
        Quorum::majority(self.nodes.len())?;
        let nodes = self.start_nodes(&self.environment()?, &settings)?;
        refuse_duplicates(&nodes)?;
        // The replies do not matter. Afterwards each node was tried once, and knows its state.
        start::probe_all(&nodes).await;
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
        let criteria = Criteria::new(quorum, &settings);
        let identities = preflight::probe(&env, nodes, criteria).await;
        let health = self.guard(quorum, &settings, &env, nodes, &identities);
        let mut report = preflight::run_for_client(&env, nodes, identities, criteria, Depth::Diagnosis).await;
        self.add_look_alike_warnings(&mut report);
        self.add_plain_text_warnings(&mut report);
        if let Some(health) = health {
            for error in health.excluded(nodes) {
                report.add(Finding::new(Some(Arc::clone(&error.node)), FindingKind::Unusable { error }));
            }
            health.roster_findings(nodes).into_iter().for_each(|kind| report.add(Finding::new(None, kind)));
            report = report.hindered_by(health.assess(&*env, nodes).await);
        }
        Ok(self.with_start_error(report, &env, nodes).await)
    }

    /// Connects, and shows the state of all nodes and of these locks on them, for people and reports. Unlike
    /// [`build`](LocksBuilder::build) it changes nothing on the nodes, not even the markers of new ones. Only
    /// the settings of this builder are checked. It waits for every node; a node that does not reply is
    /// shown with the reason.
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn view(&self, names: &[LockName]) -> Result<FleetView, BuildError> {
        let settings = self.read_only_settings()?;
        let quorum = self.quorum_of(self.nodes.len())?;
        let env = self.environment()?;
        let nodes = self.start_nodes(&env, &settings)?;
        refuse_duplicates(&nodes)?;
        let identities = start::probe_all(&nodes).await;
        let settings = self.agreed_settings(settings, &nodes)?;
        let health = self.guard(quorum, &settings, &env, &nodes, &identities);
        let driver = self.driver(env, nodes, quorum, &settings, health);
        let timeout = settings.node_timeout(settings.ttl).max(VIEW_TIMEOUT);
        let locks =
            futures::stream::iter(names.to_vec()).map(|name| look::look_at_all(&driver, name, timeout));
        let locks: Vec<_> = locks.buffered(MAX_LOOKS).collect().await;
        if let Some(health) = &driver.health
            && locks.iter().any(look::LockView::shows_use)
        {
            health.usage.note_use();
        }
        let has_periods = driver.nodes().iter().all(|node| node.has_periods());
        let jobs = names.iter().filter(|name| has_periods && name.permit().is_none()).cloned().collect();
        let reached: Vec<usize> = (0..identities.len()).filter(|&node| identities[node].is_ok()).collect();
        let periods = if reached.len() < quorum.size() {
            Err(period::PeriodError::Unavailable {
                nodes: identities.iter().filter_map(|probe| probe.clone().err()).collect(),
            })
        } else {
            period::look_at_each(&driver, jobs, &reached, timeout).await
        };
        let criteria = Criteria::new(quorum, &settings);
        let report = preflight::run_for_client(
            &driver.env,
            driver.nodes(),
            identities.clone(),
            criteria,
            Depth::Readiness,
        )
        .await;
        let report = match &driver.health {
            Some(health) => report.hindered_by(health.assess(&*driver.env, driver.nodes()).await),
            None => report,
        };
        let readiness = self.with_start_error(report, &driver.env, driver.nodes()).await.readiness();
        let nodes = driver.nodes().iter().zip(identities);
        let nodes = nodes.map(|(node, identity)| NodeState::of(&**node, identity, &*driver.env)).collect();
        Ok(FleetView { quorum, node_set: settings.node_set, nodes, locks, periods, readiness })
    }

    /// The record of the nodes' settings, markers and clocks, if the restart guard is on.
    pub(super) fn guard(
        &self,
        quorum: Quorum,
        settings: &Settings,
        env: &Arc<dyn Env>,
        nodes: &[Arc<dyn Node>],
        identities: &[Result<Identity, NodeError>],
    ) -> Option<NodeHealth> {
        let health = || NodeHealth::new(quorum, settings, self.protections, nodes, random_number(&**env));
        settings
            .restart_guard
            .then(health)
            .inspect(|health| health.note_first_probes(nodes, identities, env.now()))
    }
}
