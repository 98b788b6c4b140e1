//! Validates the settings of a builder, connects to its nodes and starts the `Locks`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::{BuildError, LocksBuilder, Source, start};
use crate::api::blocking::thread::block_on;
use crate::api::locks::Locks;
use crate::api::preflight::{self, Criteria};
use crate::engine::driver::Driver;
use crate::engine::monitor::NodeMonitor;
use crate::engine::settings::{MOST_HANDOFF, Settings};
use crate::env::{Env, RealEnv};
use crate::id::Ttl;
use crate::node::{Identity, Node, NodeError};
use crate::protocol::{DriftFactor, Quorum};
use crate::telemetry::events;

/// Which nodes a start waits for.
#[derive(Clone, Copy)]
pub(super) enum WaitFor {
    All,
    /// A quorum, and nodes that answer soon after it.
    Quorum,
}

impl LocksBuilder {
    /// Checks all settings, starts the library's threads, and connects to all nodes at once.
    ///
    /// Returns when every node has answered or failed once, or soon after a quorum that can grant has answered.
    /// Nodes that are replicas, or refuse the login or the TLS handshake, are logged and do not vote. They are an
    /// error only if the others are too few, or in [strict](LocksBuilder::strict) mode. A server of the wrong
    /// kind or of another fleet is always an error. It is also an error if
    /// [preflight](crate::preflight) finds that locks can get lost ([`BuildError::Preflight`]).
    ///
    /// Nodes that have not answered by then are tried again in the background. They are checked in the same
    /// way before their votes count. Problems are logged (ERROR, "node cannot be used").
    ///
    /// Cancel safe: a dropped future leaves no connection and no thread.
    ///
    /// # Errors
    /// [`BuildError`] says which setting or node is wrong, and what was expected.
    pub async fn build(self) -> Result<Locks, BuildError> {
        let (driver, settings) = self.connect(WaitFor::Quorum).await?;
        if let Some(monitor) = NodeMonitor::of(&driver) {
            monitor.look(None).await;
            if let Some((ours, theirs)) = monitor.health.replaced() {
                return Err(BuildError::NodeSetChanged { ours, theirs });
            }
            let nodes = monitor.health.mismatches(driver.nodes());
            if !nodes.is_empty() {
                return Err(BuildError::Misconfigured { nodes });
            }
        }
        Ok(self.start(driver, settings))
    }

    pub(super) fn start(self, driver: Arc<Driver>, settings: Settings) -> Locks {
        for node in (0..driver.nodes().len()).filter(|&node| driver.latecomers.contains(node)) {
            // The start is over, so this check must not ask for a quorum again.
            let builder = self.clone().start_without_quorum();
            driver.spawn_service(builder.await_latecomer(Arc::clone(&driver), node, settings.clone()));
        }
        Locks::start(driver, settings)
    }

    pub(super) fn quorum_of(&self, nodes: usize) -> Result<Quorum, BuildError> {
        Ok(match self.quorum {
            Some(size) => Quorum::new(nodes, size)?,
            None => Quorum::majority(nodes)?,
        })
    }

    pub(super) fn environment(&self) -> Result<Arc<dyn Env>, BuildError> {
        match &self.env {
            Some(env) => Ok(Arc::clone(env)),
            None => Ok(Arc::new(
                RealEnv::start(events::timer_failed).map_err(|error| BuildError::Threads(Arc::new(error)))?,
            )),
        }
    }

    /// Checks the settings, and connects.
    pub(super) async fn connect(&self, wanted: WaitFor) -> Result<(Arc<Driver>, Settings), BuildError> {
        let settings = self.checked_settings()?;
        let quorum = self.quorum_of(self.nodes.len())?;
        let env = self.environment()?;
        let nodes = self.start_nodes(&env, &settings)?;
        refuse_duplicates(&nodes)?;
        let answers = match wanted {
            WaitFor::All => join_all(nodes.iter().map(|node| Arc::clone(node).probe())).await,
            WaitFor::Quorum => start::introductions(&*env, &nodes, quorum, self.start_without_quorum).await,
        };
        self.validate_probes(quorum, &nodes, &answers)?;
        let settings = self.agreed_settings(settings, &nodes)?;
        let late: Vec<usize> = (0..nodes.len()).filter(|&node| answers[node].is_err()).collect();
        let health = self.guard(quorum, &settings, &env, &nodes, &answers);
        if self.protections.preflight() {
            let mut report =
                preflight::run_on_probed(&env, &nodes, answers, Criteria::new(quorum, &settings)).await;
            self.add_look_alike_warnings(&mut report);
            let mut findings = report.refused(self.strict);
            // Nodes that failed the probe do not vote before they pass these checks.
            let is_late = |address: &str| late.iter().any(|&node| nodes[node].address() == address);
            findings.retain(|found| self.strict || !found.node.as_deref().is_some_and(is_late));
            if !findings.is_empty() {
                return Err(BuildError::Preflight { findings });
            }
            if !settings.only_looks {
                report.log_warnings();
            }
        }
        let driver = Driver::new(env, nodes, quorum, settings.drift_factor, self.protections, health);
        late.into_iter().for_each(|node| driver.latecomers.hold_back(node));
        Ok((driver, settings))
    }

    /// As [`build`](LocksBuilder::build), for code without an async runtime. It blocks its thread, so do not
    /// call it on a worker thread of a runtime. See [`blocking`](crate::blocking).
    ///
    /// # Errors
    /// As [`build`](LocksBuilder::build).
    pub fn build_blocking(self) -> Result<crate::api::blocking::Locks, BuildError> {
        Ok(block_on(self.build())?.blocking())
    }

    /// As [`init`](LocksBuilder::init), for code without an async runtime.
    ///
    /// # Errors
    /// As [`init`](LocksBuilder::init).
    pub fn init_blocking(self) -> Result<crate::api::blocking::Locks, BuildError> {
        Ok(block_on(self.init())?.blocking())
    }

    pub(super) fn checked_settings(&self) -> Result<Settings, BuildError> {
        let ttl = self.ttl.map_or(Ok(self.settings.ttl), Ttl::new)?;
        let mut settings = Settings { ttl, max_ttl: Settings::new(ttl).max_ttl, ..self.settings.clone() };
        if let Some(max) = self.max_ttl {
            settings.max_ttl = Ttl::new(max)?;
        }
        if ttl > settings.max_ttl {
            return Err(BuildError::TtlAboveMax { ttl: ttl.get(), max: settings.max_ttl.get() });
        }
        settings.drift_factor = DriftFactor::new(self.drift_factor)?;
        if settings.handoff > MOST_HANDOFF {
            return Err(BuildError::HandoffTooLarge { handoff: settings.handoff, most: MOST_HANDOFF });
        }
        at_least_a_millisecond("acquireInterval", Some(settings.acquire_interval))?;
        at_least_a_millisecond("nodeTimeout", settings.node_timeout)?;
        Ok(settings)
    }

    pub(super) fn start_nodes(
        &self,
        env: &Arc<dyn Env>,
        settings: &Settings,
    ) -> Result<Vec<Arc<dyn Node>>, BuildError> {
        let mut nodes: Vec<Arc<dyn Node>> = Vec::with_capacity(self.nodes.len());
        for source in &self.nodes {
            nodes.push(match source {
                Source::Ready(node) => Arc::clone(node),
                Source::Url(url) => {
                    self.config_of_url(url)?.start(nodes.len(), env, settings, self.protections)?
                }
                Source::Config(config) => {
                    self.with_access(config.clone()).start(nodes.len(), env, settings, self.protections)?
                }
            });
        }
        self.warn_of_ignored_settings();
        Ok(nodes)
    }

    pub(super) fn validate_probes(
        &self,
        quorum: Quorum,
        nodes: &[Arc<dyn Node>],
        answers: &[Result<Identity, NodeError>],
    ) -> Result<(), BuildError> {
        // Each server's instance, with the address of its node. One node may consist of several servers;
        // their instances are joined by `+`.
        let mut known: HashMap<&str, &str> = HashMap::new();
        let mut failed = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            let identity = match answer {
                Ok(identity) => identity,
                Err(error) => {
                    failed.push(error.clone());
                    continue;
                }
            };
            let Some(instance) = &identity.instance else { continue };
            if let Some(first) = instance.split('+').find_map(|server| known.get(server)) {
                let (first, second) = ((*first).to_owned(), node.address().to_owned());
                return Err(BuildError::SameServer { first, second });
            }
            known.extend(instance.split('+').map(|server| (server, node.address())));
        }
        self.tolerate(quorum, failed)
    }
}

fn at_least_a_millisecond(key: &'static str, value: Option<Duration>) -> Result<(), BuildError> {
    match value {
        Some(value) if value < Duration::from_millis(1) => Err(BuildError::TooShort { key, value }),
        _ => Ok(()),
    }
}

pub(super) fn refuse_duplicates(nodes: &[Arc<dyn Node>]) -> Result<(), BuildError> {
    let mut known = HashSet::new();
    match nodes.iter().find(|node| !known.insert(node.address())) {
        Some(again) => Err(BuildError::DuplicateNode { address: again.address().to_owned() }),
        None => Ok(()),
    }
}
