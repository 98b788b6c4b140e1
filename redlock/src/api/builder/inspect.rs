//! Examines nodes without changing them, for operators and before a fleet is created.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join;

use super::examined_once::ExaminedOnce;
use super::startup::Started;
use super::{BuildError, LocksBuilder, Source, WaitFor};
use crate::api::inspector::Inspector;
use crate::engine::fleet::Driver;
use crate::engine::fleet::voting::examine::{Criteria, examine, probe};
use crate::engine::fleet::voting::restart_guard::RestartGuardState;
use crate::engine::period::{self, Period, PeriodError};
use crate::engine::query::inspect::{self, FleetView, LockView, NodeState};
use crate::engine::settings::Settings;
use crate::env::{Env, random_number};
use crate::explain::preflight::{self, Depth, Report};
use crate::id::LockName;
use crate::node::{Finding, Identity, Node, NodeError};
use crate::protocol::Quorum;

/// How long a node may take to reply to [`LocksBuilder::view`], unless the node timeout is longer.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of names that [`LocksBuilder::view`] inspects at a time.
const MAX_CONCURRENT_QUERIES: usize = 256;

/// # Inspecting nodes
impl LocksBuilder {
    /// Connects a read-only client. It rejects the same settings and nodes as
    /// [`build`](LocksBuilder::build), but does not need a quorum: without one, its queries report
    /// that the result is unknown.
    ///
    /// Cancel safe: dropping the future does not leave connections or threads behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting or node is wrong.
    pub async fn inspector(&self) -> Result<Inspector, BuildError> {
        let (driver, settings) = self.clone().connect_read_only().await?;
        Ok(Inspector(self.start(driver, settings)))
    }

    fn read_only_settings(&self) -> Result<Settings, BuildError> {
        Ok(Settings { is_read_only: true, ..self.validated_settings()? })
    }

    /// Connects and runs the checks of [`build`](LocksBuilder::build), without writing to the nodes
    /// or requiring a quorum.
    async fn connect_read_only(self) -> Result<(Arc<Driver>, Settings), BuildError> {
        let mut client = self.start_without_quorum();
        client.settings.is_read_only = true;

        let (driver, settings) = client.connect(WaitFor::Quorum).await?;

        // A running client would refuse nodes whose settings differ from its own.
        if let Some(restart_guard) = &driver.restart_guard {
            let foreign = restart_guard.foreign(driver.nodes());
            if !foreign.is_empty() {
                return Err(BuildError::Misconfigured { nodes: foreign });
            }
        }

        Ok((driver, settings))
    }

    /// Adds the error with which `build` would fail, if any, to the report, or else the nodes that
    /// it would start without. The check runs only if the nodes are new, or can grant locks now or
    /// after their quarantines.
    ///
    /// Pass the [`ExaminedOnce`] nodes that the report was made from, so that no request is sent.
    async fn with_start_error(&self, report: Report, env: &Arc<dyn Env>, nodes: &[Arc<dyn Node>]) -> Report {
        let readiness = report.readiness();
        if readiness.ready_in().is_none() && !readiness.is_new() {
            return report;
        }

        let started = nodes.iter().cloned().map(Source::Ready).collect();
        let client = Self { nodes: started, env: Some(Arc::clone(env)), ..self.clone() };
        match client.connect_read_only().await {
            Ok(_) => report.without_refused_votes(),
            Err(error) => report.with_start_error(Some(error.to_string())),
        }
    }

    /// Connects to the nodes and returns them without modifying them, so that you can examine them
    /// before [`init`](LocksBuilder::init). Only the settings of this builder are checked.
    /// [`Node::memory_status`] returns what is known about a node's incarnation, and
    /// [`Node::probe`] shows why a node cannot be reached.
    ///
    /// Cancel safe: dropping the future does not leave connections or threads behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn look(&self) -> Result<Vec<Arc<dyn Node>>, BuildError> {
        let settings = self.read_only_settings()?;
        // This fails if there are no nodes, or too many.
        Quorum::majority(self.nodes.len())?;

        // Ignore the replies. The probes only ensure that each node has tried to connect, so that
        // its state is known.
        Ok(self.start_and_probe(&self.environment()?, &settings, WaitFor::All).await?.nodes)
    }

    /// Checks nodes from [`look`](LocksBuilder::look) as
    /// [`Locks::preflight`](crate::Locks::preflight) does. It also works on nodes that
    /// [`build`](LocksBuilder::build) would refuse because their settings differ from these, such
    /// as a different `maxExpiration` or node set. That is reported as a finding with the code
    /// `unusable`. It does not modify any key on the nodes. On etcd it creates one
    /// empty lease, which expires.
    ///
    /// Cancel safe: a dropped future leaves nothing behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn preflight(&self, nodes: &[Arc<dyn Node>]) -> Result<Report, BuildError> {
        let settings = self.agreed_settings(self.validated_settings()?, nodes)?;
        let quorum = self.quorum_of(nodes.len())?;
        let env = self.environment()?;
        let criteria = Criteria::new(quorum, &settings);

        let identities = probe(&*env, nodes, criteria).await;
        let nodes = &ExaminedOnce::wrap_all(nodes, &identities);
        let restart_guard = self.restart_guard_state(quorum, &settings, &env, nodes, &identities);
        let examined = examine(&*env, nodes, identities, criteria).await;
        let mut report = preflight::for_operator(examined, criteria, Depth::Diagnosis).await;
        self.add_plain_text_warnings(&mut report);

        // Add the restart guard's own reasons why a node cannot vote.
        if let Some(restart_guard) = restart_guard {
            for error in restart_guard.excluded(nodes) {
                let node = Arc::clone(&error.node);
                report.add(Finding::unusable(error).about(node));
            }
            for finding in preflight::roster_findings(&restart_guard, nodes) {
                report.add(finding);
            }
            report = report.hindered_by(restart_guard.predict(&*env, nodes).await);
        }

        Ok(self.with_start_error(report, &env, nodes).await)
    }

    /// Connects, and shows the state of all nodes and of these locks on them, for display and
    /// reporting. Unlike [`build`](LocksBuilder::build) it changes nothing on the nodes, not even
    /// the markers of new ones. Only the settings of this builder are checked. It waits for every
    /// node; a node that does not reply is shown with the reason.
    ///
    /// Cancel safe: dropping the future does not leave connections or threads behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting is wrong.
    pub async fn view(&self, names: &[LockName]) -> Result<FleetView, BuildError> {
        let settings = self.read_only_settings()?;
        let quorum = self.quorum_of(self.nodes.len())?;
        let env = self.environment()?;
        let Started { nodes, replies: identities, .. } =
            self.start_and_probe(&env, &settings, WaitFor::All).await?;

        let settings = self.agreed_settings(settings, &nodes)?;
        let restart_guard = self.restart_guard_state(quorum, &settings, &env, &nodes, &identities);
        let driver = self.driver(env, nodes, quorum, &settings, restart_guard);

        // Examine the nodes first, while the readings that they took on connecting are fresh.
        let cached = ExaminedOnce::wrap_all(driver.nodes(), &identities);
        let criteria = Criteria::new(quorum, &settings);
        let examined = examine(&*driver.env, &cached, identities.clone(), criteria).await;
        driver.note_eviction_unvetted(&examined, criteria);
        let mut report = preflight::for_operator(examined, criteria, Depth::Readiness).await;

        let timeout = settings.node_timeout(settings.ttl).max(VIEW_TIMEOUT);
        let (locks, periods) =
            join(read_locks(&driver, names, timeout), read_periods(&driver, names, &identities, timeout))
                .await;

        if let Some(restart_guard) = &driver.restart_guard {
            report = report.hindered_by(restart_guard.predict(&*driver.env, driver.nodes()).await);
        }
        let readiness = self.with_start_error(report, &driver.env, &cached).await.readiness();

        let mut nodes = Vec::new();
        for (node, identity) in driver.nodes().iter().zip(identities) {
            let state = NodeState::of(&**node, identity, &*driver.env);
            nodes.push(match &driver.restart_guard {
                Some(restart_guard) => state.with_id_status(restart_guard.rules.wanted),
                None => state,
            });
        }
        Ok(FleetView { quorum, node_set: settings.node_set, nodes, locks, periods, readiness })
    }

    /// Creates the restart guard's record of the nodes' settings, markers and clocks. Returns
    /// `None` if the restart guard is off.
    pub(super) fn restart_guard_state(
        &self,
        quorum: Quorum,
        settings: &Settings,
        env: &Arc<dyn Env>,
        nodes: &[Arc<dyn Node>],
        identities: &[Result<Identity, NodeError>],
    ) -> Option<RestartGuardState> {
        if !settings.restart_guard {
            return None;
        }

        let restart_guard =
            RestartGuardState::new(quorum, settings, self.protections, nodes, random_number(&**env));
        restart_guard.note_first_probes(nodes, identities, env.now());
        Some(restart_guard)
    }
}

/// Inspects each name on all nodes.
async fn read_locks(driver: &Arc<Driver>, names: &[LockName], timeout: Duration) -> Vec<LockView> {
    let queries =
        futures::stream::iter(names.to_vec()).map(|name| inspect::inspect_all_nodes(driver, name, timeout));
    let locks: Vec<_> = queries.buffered(MAX_CONCURRENT_QUERIES).collect().await;

    // Nodes with traces of a lock are not new, so the report must not advise `init` for them.
    if let Some(restart_guard) = &driver.restart_guard
        && locks.iter().any(LockView::shows_use)
    {
        restart_guard.usage.note_use();
    }

    locks
}

/// Reads the running periods of these names. Fails immediately unless a quorum of nodes replied to
/// the earlier probes.
async fn read_periods(
    driver: &Arc<Driver>,
    names: &[LockName],
    identities: &[Result<Identity, NodeError>],
    timeout: Duration,
) -> Result<Vec<Period>, PeriodError> {
    // Periods exist only if all nodes support them, and never for a semaphore's permits.
    let mut jobs = BTreeSet::new();
    if driver.node_without(|abilities| abilities.has_periods).is_none() {
        jobs.extend(names.iter().filter(|name| name.permit().is_none()).cloned());
    }

    let reached: Vec<usize> = (0..identities.len()).filter(|&node| identities[node].is_ok()).collect();
    if reached.len() < driver.quorum.size() {
        let nodes = identities.iter().filter_map(|probe| probe.clone().err()).collect();
        return Err(PeriodError::Unavailable { nodes });
    }

    period::inspect_each(driver, jobs, &reached, timeout).await
}
