//! Validates the settings of a builder, connects to its nodes and starts the `Locks`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::max_ttl::{stores_other_max_ttl, warn_of_long_quarantine};
use super::startup::Started;
use super::{BuildError, LocksBuilder, WaitFor};
use crate::api::blocking::thread::block_on;
use crate::api::locks::Locks;
use crate::engine::fleet::LongDelay;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode, examine, only_costs_a_vote};
use crate::engine::fleet::voting::restart_guard::RestartGuardState;
use crate::engine::fleet::voting::{rechecks, vetting};
use crate::engine::fleet::{Driver, Probed, start};
use crate::engine::settings::Settings;
use crate::env::{Env, Supervisor};
use crate::explain::node_status::StatusLog;
use crate::explain::preflight::{self, Report};
use crate::id::Ttl;
use crate::node::{Identity, Node, NodeError};
use crate::protocol::safety::assess::{Facts, Fitness, Hazard, may_start_without_unfit};
use crate::protocol::safety::lease::MAX_HANDOFFS;
use crate::protocol::{DriftFactor, Quorum};
use crate::telemetry::{describe_metrics, log};

/// # Connecting
impl LocksBuilder {
    /// Checks all settings, starts the library's threads, and connects to all nodes concurrently.
    ///
    /// Returns when every node has replied or failed once, or soon after a quorum of nodes that can
    /// grant locks has replied. If that quorum does not recognise one of the other addresses as a
    /// member, the call waits up to 15 s for that address, because it may belong to another fleet.
    ///
    /// A faulty node is logged and does not vote. It may be a replica or a server of the wrong kind,
    /// refuse the login or the TLS handshake, or fail the [preflight](crate::preflight) checks. Such
    /// nodes are an error only if too few others reply, or in [strict](LocksBuilder::strict) mode.
    /// New nodes store the list of their first client. So while no node has a marker, a server of
    /// the wrong kind or a failed check is an error too.
    /// A list that could give a lock two holders is always an error: one that names a server twice,
    /// or mixes two fleets, for example.
    ///
    /// Nodes that have not replied by then are retried in the background. They are checked in the
    /// same way before their votes count, and so is each restarted server. Problems are logged
    /// (ERROR, "node cannot be used").
    ///
    /// Cancel safe: dropping the future does not leave connections or threads behind.
    ///
    /// # Errors
    /// [`BuildError`] says which setting or node is wrong, and what was expected.
    pub async fn build(self) -> Result<Locks, BuildError> {
        let (mut driver, mut settings) = self.connect_and_inspect().await?;

        // Another program may have marked new nodes just before this client could.
        if stores_other_max_ttl(&settings, &driver.statuses()) {
            (driver, settings) = self.connect_and_inspect().await?;
        }

        if let Some(monitor) = NodeMonitor::of(&driver) {
            if let Some((ours, theirs)) = monitor.restart_guard.replaced() {
                return Err(BuildError::NodeSetChanged { ours, theirs });
            }

            let nodes = monitor.restart_guard.foreign(driver.nodes());
            if !nodes.is_empty() {
                return Err(BuildError::Misconfigured { nodes });
            }
        }

        Ok(self.start(driver, settings))
    }

    /// Connects, and reads the markers. They show an outdated list of nodes, or settings that differ
    /// from the fleet's.
    async fn connect_and_inspect(&self) -> Result<(Arc<Driver>, Settings), BuildError> {
        let (driver, settings) = self.connect_patiently().await?;

        if let Some(monitor) = NodeMonitor::of(&driver) {
            // A founding marker makes messages recommend `redlock init`. Do not write one if the
            // program started all nodes itself, because that command cannot reach them.
            if self.node_configs().next().is_some() {
                monitor.restart_guard.usage.allow_founding_marker();
            }

            monitor.inspect().await;
        }

        Ok((driver, settings))
    }

    /// Starts the background checks of the nodes, and then the client.
    pub(super) fn start(&self, driver: Arc<Driver>, settings: Settings) -> Locks {
        // A read-only client skips the checks, unless it must notice when a server is corrected.
        let is_checking = !settings.is_read_only || driver.checks.has_refused();
        let runs_preflight = self.protections.preflight() && is_checking;
        let criteria = runs_preflight.then(|| Criteria::new(driver.quorum, &settings));
        let checks = criteria.map(|criteria| preflight::for_vetting(criteria, self.strict));
        vetting::start(&driver, checks.as_ref());

        if let Some(criteria) = criteria
            && !settings.is_read_only
            && driver.nodes().iter().any(|node| node.abilities().needs_regular_checks)
        {
            rechecks::start(&driver, criteria, Box::new(StatusLog::new(&driver, criteria)));
        }

        Locks::start(driver, settings)
    }

    pub(super) fn driver(
        &self,
        env: Arc<dyn Env>,
        nodes: Vec<Arc<dyn Node>>,
        quorum: Quorum,
        settings: &Settings,
        restart_guard: Option<RestartGuardState>,
    ) -> Arc<Driver> {
        let timeout = settings.max_node_timeout();
        Driver::new(env, nodes, quorum, settings.drift_factor, timeout, self.protections, restart_guard)
    }

    pub(super) fn quorum_of(&self, nodes: usize) -> Result<Quorum, BuildError> {
        Ok(match self.quorum {
            Some(size) => Quorum::new(nodes, size)?,
            None => Quorum::majority(nodes)?,
        })
    }

    /// Starts the library's threads, unless the builder has an environment already.
    pub(super) fn environment(&self) -> Result<Arc<dyn Env>, BuildError> {
        if let Some(env) = &self.env {
            return Ok(Arc::clone(env));
        }

        let env = log::start_env().map_err(|error| BuildError::Threads(Arc::new(error)))?;
        Ok(Arc::new(env))
    }

    /// Checks the settings, and connects.
    pub(super) fn connect(
        &self,
        wanted: WaitFor,
    ) -> BoxFuture<'_, Result<(Arc<Driver>, Settings), BuildError>> {
        Box::pin(async move {
            let _flush = log::FlushOnDrop;
            let settings = self.validated_settings()?;
            let quorum = self.quorum_of(self.nodes.len())?;

            let supervisor = Supervisor::new(self.environment()?);
            let env: Arc<dyn Env> = supervisor.clone();
            let Started { nodes, ensembles, sent, replies, statuses } =
                self.start_and_probe(&env, &settings, wanted).await?;

            // One server under two addresses would have two votes.
            if let Some([first, second]) = start::same_server(&nodes, &replies) {
                return Err(BuildError::SameServer { first, second });
            }

            let failed = replies.iter().filter_map(|reply| reply.as_ref().err().cloned()).collect();
            let is_founding = settings.restart_guard && start::would_found_fleet(&nodes);
            let needs_every_node = is_founding || matches!(wanted, WaitFor::All);
            self.validate_probes(quorum, failed, needs_every_node)?;

            // Complete the settings now that the probes have read the markers, which may supply
            // `maxExpiration`.
            let settings = self.agreed_settings(settings, &nodes)?;
            warn_of_long_quarantine(&settings, &nodes);

            let restart_guard = self.restart_guard_state(quorum, &settings, &env, &nodes, &replies);
            let servers = probed_servers(&nodes, &replies);
            let driver = self.driver(env, nodes, quorum, &settings, restart_guard);
            if let Some(monitor) = NodeMonitor::of(&driver)
                && let Some(statuses) = statuses
                && !settings.is_read_only
            {
                monitor.adopt_probes(&replies, &statuses, sent);
            }

            let checked = if self.protections.preflight() {
                Some(self.pass_preflight(&driver, replies, &settings, needs_every_node).await?)
            } else {
                None
            };

            driver.supervisor.get_or_init(|| supervisor);
            driver.ensembles.get_or_init(|| ensembles);

            // This needs the ensembles, because ZooKeeper's limit depends on the granted session.
            if let Err(LongDelay { node, needed, limit }) =
                driver.validate_delay(settings.ttl, settings.takeover_delay, settings.max_ttl)
            {
                return Err(BuildError::DelayTooLong { node, needed, limit });
            }

            // A server may vote only after it has passed its checks. Servers that have not replied
            // yet are checked in the background.
            for (node, server) in servers.into_iter().enumerate() {
                let Some(server) = server else { continue };
                let Some((examined, report)) = &checked else {
                    vetting::pass_if_distinct(&driver, node, server);
                    continue;
                };

                // A strict client has got this far only if it has no objections.
                let objection = report.objection(&examined[node].address, false);
                vetting::conclude(&driver, node, server, &examined[node], objection);
            }

            Ok((driver, settings))
        })
    }

    /// Runs the preflight checks. Fails if a finding must prevent startup, and otherwise logs the
    /// warnings.
    async fn pass_preflight(
        &self,
        driver: &Driver,
        replies: Vec<Result<Identity, NodeError>>,
        settings: &Settings,
        needs_every_node: bool,
    ) -> Result<(Vec<ExaminedNode>, Report), BuildError> {
        let is_probed: Vec<_> = replies.iter().map(Result::is_ok).collect();
        let criteria = Criteria::new(driver.quorum, settings);
        let examined = examine(&*driver.env, driver.nodes(), replies, criteria).await;

        let mut report = preflight::report(&examined, criteria);
        let mut findings = report.refused(self.strict);
        if self.strict && !findings.is_empty() {
            return Err(BuildError::Preflight { findings });
        }

        // A node whose probe has failed does not count, because `validate_probes` has judged it.
        let has_unfit = examined.iter().zip(&is_probed).any(|(node, &is_probed)| is_probed && is_unfit(node));
        let may_start = !has_unfit
            || (!needs_every_node
                && are_unfit_tolerated(&examined, &is_probed, criteria)
                && self.await_remaining_nodes(driver, &examined, settings).await);
        if !may_start {
            // A failed probe is not the reason, so leave it out.
            for (node, _) in examined.iter().zip(is_probed).filter(|(_, is_probed)| !is_probed) {
                findings.retain(|finding| finding.node.as_ref() != Some(&node.address));
            }
            return Err(BuildError::Preflight { findings });
        }

        // Once an evicting server is corrected, its votes must wait for the locks that it has lost.
        driver.note_eviction_unvetted(&examined, criteria);

        if !settings.is_read_only {
            self.add_plain_text_warnings(&mut report);
            report.log_warnings();
        }

        Ok((examined, report))
    }

    /// Waits for a quorum without the unfit nodes. Returns whether the client may start.
    async fn await_remaining_nodes(
        &self,
        driver: &Driver,
        examined: &[ExaminedNode],
        settings: &Settings,
    ) -> bool {
        // A read-only client needs no quorum either, but waits because it usually queries at once.
        if self.start_without_quorum && !settings.is_read_only {
            return true;
        }

        let criteria = Criteria::new(driver.quorum, settings);
        let has_quorum = start::await_fit_quorum(&*driver.env, driver.nodes(), examined, criteria).await;
        has_quorum || self.start_without_quorum
    }

    /// As [`build`](LocksBuilder::build), for code without an async runtime. It blocks its thread,
    /// so do not call it on a worker thread of a runtime. See [`blocking`](crate::blocking).
    ///
    /// # Errors
    /// As [`build`](LocksBuilder::build).
    pub fn build_blocking(self) -> Result<crate::api::blocking::Locks, BuildError> {
        Ok(block_on(self.build())?.blocking())
    }

    /// Combines the settings of this builder, and fails if one is out of range.
    pub(super) fn validated_settings(&self) -> Result<Settings, BuildError> {
        let ttl = self.ttl.map_or(Ok(self.settings.ttl), Ttl::new)?;

        // The default of `maxExpiration` depends on the TTL.
        let mut settings = Settings { ttl, max_ttl: Settings::new(ttl).max_ttl, ..self.settings.clone() };
        if let Some(max) = self.max_ttl {
            settings = settings.with_max_ttl(Ttl::new(max)?);
        }

        // The default TTL is lowered to fit, but a TTL that the caller set explicitly is rejected.
        if self.ttl.is_some() && ttl > settings.max_ttl {
            return Err(BuildError::TtlAboveMax { ttl: ttl.get(), max: settings.max_ttl.get() });
        }

        settings.drift_factor = DriftFactor::new(self.drift_factor)?;
        if settings.handoff > MAX_HANDOFFS {
            return Err(BuildError::HandoffTooLarge { handoff: settings.handoff, most: MAX_HANDOFFS });
        }
        at_least_a_millisecond("acquireInterval", Some(settings.acquire_interval))?;
        at_least_a_millisecond("nodeTimeout", settings.node_timeout)?;

        Ok(settings)
    }

    /// Decides whether startup can continue without the nodes whose probes failed.
    fn validate_probes(
        &self,
        quorum: Quorum,
        failed: Vec<NodeError>,
        needs_every_node: bool,
    ) -> Result<(), BuildError> {
        let lacks_quorum = quorum.blocked_by(failed.len()) && !self.start_without_quorum;

        // Waiting does not fix a permanent error. Tolerate one only if it merely costs that node's
        // vote, and the other nodes still form a quorum.
        let lasting: Vec<_> = failed.iter().filter(|error| !error.kind.is_transient()).cloned().collect();
        let are_outvoted = !self.strict && !lacks_quorum && !quorum.blocked_by(lasting.len());
        let is_tolerated = if needs_every_node { start::refuses_access } else { only_costs_a_vote };
        let are_tolerated = are_outvoted && lasting.iter().all(is_tolerated);
        if !lasting.is_empty() && !are_tolerated {
            return Err(BuildError::Misconfigured { nodes: lasting });
        }

        if lacks_quorum {
            // Register the help texts even though startup fails. The CLI still exports metrics, and
            // node_exporter requires the same help text in all files.
            describe_metrics();
            return Err(BuildError::NoQuorum { quorum, nodes: failed });
        }

        Ok(())
    }
}

fn is_unfit(node: &ExaminedNode) -> bool {
    matches!(node.fitness, Fitness::Unfit(_))
}

/// Whether the unfit nodes only cost their votes, and leave enough others for a quorum. A node
/// whose probe has failed only counts as a lost vote here, because `validate_probes` has judged its
/// error.
fn are_unfit_tolerated(examined: &[ExaminedNode], is_probed: &[bool], criteria: Criteria) -> bool {
    let mut facts = Vec::new();
    for (node, &is_probed) in examined.iter().zip(is_probed) {
        facts.push(if is_unfit(node) && !is_probed {
            Facts::Replied(vec![Hazard::Unusable])
        } else {
            node.facts()
        });
    }

    may_start_without_unfit(&facts, criteria.rules())
}

/// The identity and incarnation of each server, or `None` if its probe has failed.
fn probed_servers(nodes: &[Arc<dyn Node>], replies: &[Result<Identity, NodeError>]) -> Vec<Option<Probed>> {
    nodes
        .iter()
        .zip(replies)
        .map(|(node, reply)| {
            let identity = reply.as_ref().ok()?.clone();
            Some(Probed { identity, incarnation: node.incarnation() })
        })
        .collect()
}

fn at_least_a_millisecond(key: &'static str, value: Option<Duration>) -> Result<(), BuildError> {
    match value {
        Some(value) if value < Duration::from_millis(1) => Err(BuildError::TooShort { key, value }),
        _ => Ok(()),
    }
}
