//! Reads the configuration of the nodes, and reports what could lose a lock.

mod findings;
mod offsets;
mod outlook;
mod report;
mod restart;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};

use crate::engine::dispatch::reply_within;
use crate::engine::fleet::{CheckState, Driver};
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::id::Ttl;
use crate::node::{
    Code, Examination, Finding, Identity, LockDurations, MemoryStatus, Node, NodeError, NodeErrorKind,
    NodeFuture, Severity,
};
use crate::protocol::{DriftFactor, Quorum};

pub(crate) use outlook::Outlook;
pub(crate) use report::OneLine;
pub use report::Report;
pub use restart::{RestartCost, RestartEffect};

/// The minimum time that a node gets to report its configuration. If a node hangs, its backend
/// notices sooner than this.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
/// An examination has several round trips, so it gets this many node timeouts.
const TIMEOUT_FACTOR: u32 = 4;

/// The settings that the nodes are judged against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Criteria {
    pub(crate) quorum: Quorum,
    ttl: Ttl,
    node_timeout: Duration,
    drift: DriftFactor,
    allow_eviction: bool,
    restart_guard: bool,
    trust_aof: bool,
    max_ttl: Ttl,
}

impl Criteria {
    pub(crate) fn new(quorum: Quorum, settings: &Settings) -> Self {
        Self {
            quorum,
            ttl: settings.ttl,
            node_timeout: settings.node_timeout(settings.ttl),
            allow_eviction: settings.allow_eviction,
            restart_guard: settings.restart_guard,
            trust_aof: settings.trust_aof,
            max_ttl: settings.max_ttl,
            drift: settings.drift_factor,
        }
    }

    fn lock_durations(&self) -> LockDurations {
        let quarantine = if self.restart_guard { self.max_ttl.get() } else { Duration::ZERO };
        LockDurations { ttl: self.ttl, quarantine }
    }

    /// How long any client's lock can outlast its last renewal.
    pub(super) fn longest_lock(&self) -> Duration {
        self.max_ttl.get().saturating_add(self.drift.allowance(self.max_ttl))
    }

    /// The time that a node gets for a probe or an examination.
    pub(crate) fn timeout(&self) -> Duration {
        self.node_timeout.saturating_mul(TIMEOUT_FACTOR).max(MIN_TIMEOUT)
    }
}

/// Which checks to run for an operator's report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only the checks that decide whether a node votes.
    Readiness,
    /// Also the checks that wait for other servers, such as replicas.
    Diagnosis,
}

/// The reply of one node.
#[derive(Debug)]
struct ExaminedNode {
    address: Arc<str>,
    has_settable_clock: bool,
    /// Its identity and configuration, or the error from reading them.
    reply: Result<(Identity, Examination), NodeError>,
}

impl ExaminedNode {
    fn new(node: &dyn Node, reply: Result<(Identity, Examination), NodeError>) -> Self {
        Self { address: node.address().into(), has_settable_clock: node.abilities().settable_clock, reply }
    }
}

/// Probes all nodes.
pub(crate) async fn probe(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    criteria: Criteria,
) -> Vec<Result<Identity, NodeError>> {
    join_all(nodes.iter().map(|node| with_timeout(env, node, criteria, Arc::clone(node).probe()))).await
}

/// Examines nodes that were probed, and judges their configuration.
pub(crate) async fn run_on_probed(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
) -> Report {
    let (examined, costs) = examine(env, nodes, identities, criteria).await;
    report(&examined, costs, criteria)
}

/// Like [`run_on_probed`], for one node. Its clock is compared with the known clocks of the others.
pub(crate) fn run_on_one<'a>(
    env: &'a Arc<dyn Env>,
    nodes: &'a [Arc<dyn Node>],
    index: usize,
    identity: &'a Identity,
    criteria: Criteria,
) -> BoxFuture<'a, Report> {
    Box::pin(async move {
        let (mut examined, costs) =
            examine(env, &nodes[index..=index], vec![Ok(identity.clone())], criteria).await;

        // The other nodes are not contacted. Their entries only supply their clocks.
        for (_, other) in nodes.iter().enumerate().filter(|&(other, _)| other != index) {
            let reading = other.clock();
            let clock = if other.abilities().settable_clock { reading } else { None };
            let reply = Ok((Identity::default(), Examination { clock, ..Examination::default() }));
            examined.push(ExaminedNode::new(&**other, reply));
        }

        report(&examined, costs, criteria).about(nodes[index].address())
    })
}

/// Like [`run_on_probed`], but for read-only connections, which skip the `trust_aof` checks when
/// they connect. If a normal client would fail those checks on a node, the report shows that error.
pub(crate) async fn run_for_client(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
    depth: Depth,
) -> Report {
    let (mut examined, costs) = examine(env, nodes, identities, criteria).await;
    let unproven = match depth {
        Depth::Diagnosis => join_all(examined.iter_mut().map(|node| diagnose(node, criteria))).await.concat(),
        Depth::Readiness => Vec::new(),
    };

    for (node, cost) in examined.iter_mut().zip(&costs) {
        if let Ok((_, examination)) = &mut node.reply {
            // Add the warnings about expiring certificates. They only appear in reports for
            // operators, so that they cannot keep a strict client from starting.
            examination.findings.append(&mut examination.expiring.findings);
        }
        if cost.effect == RestartEffect::Unusable {
            let detail = cost.reason.clone();
            node.reply = Err(NodeError::not_applied(&node.address, NodeErrorKind::Denied, detail));
        }
    }

    // Remove the passed checks that `diagnose` has put in doubt. Do so only after `judge` has run,
    // because it derives fleet-wide findings from them.
    let mut findings = findings::judge(&examined, criteria);
    findings.retain(|finding| !unproven.iter().any(|check| is_result_of(check, finding)));
    Report::new(criteria.quorum, &examined, findings).with_restart_costs(costs)
}

/// Runs the extra checks of a node's addresses and failover setup, and adds their findings to the
/// node. Returns the passed checks that the report should no longer claim, such as
/// "independent master", each with the node's address.
async fn diagnose(node: &mut ExaminedNode, criteria: Criteria) -> Vec<(Arc<str>, Code)> {
    let locks = criteria.lock_durations();

    let Ok((_, examination)) = &mut node.reply else { return Vec::new() };
    if let Some(check) = examination.address_check.take() {
        examination.findings.extend(check.run(locks).await);
    }

    let Some(diagnosis) = examination.diagnosis.take() else { return Vec::new() };
    let problems = diagnosis.run(locks).await;

    // Withdraw the finding "independent master". Only nodes behind Sentinel get here, and a replica
    // can replace their master.
    let mut unproven = vec![Code::IndependentMaster];
    if !problems.is_empty() {
        // The permission check does not cover the commands used for failover protection. A denied
        // command may have caused this problem, so the report must not claim that all commands are
        // allowed.
        unproven.push(Code::Permitted);
    }

    examination.findings.extend(problems);
    unproven.into_iter().map(|code| (Arc::clone(&node.address), code)).collect()
}

fn is_result_of((node, code): &(Arc<str>, Code), finding: &Finding) -> bool {
    finding.node.as_ref() == Some(node) && finding.is(*code)
}

/// Runs the preflight checks for a running client, and adds the known state of the nodes. Also
/// returns each node's outlook.
pub(crate) fn run_on_driver(driver: &Driver, criteria: Criteria) -> BoxFuture<'_, (Report, Vec<Outlook>)> {
    Box::pin(async move {
        if driver.is_forked() {
            return (report_fork(driver, criteria), Vec::new());
        }

        let env = &driver.env;
        let nodes = driver.nodes();
        let mut probes = driver.probe_each(0..nodes.len(), criteria.timeout()).await;
        probes.sort_unstable_by_key(|&(node, _)| node);
        let identities = probes.into_iter().map(|(_, reply)| reply).collect();
        let (examined, costs) = examine(env, nodes, identities, criteria).await;
        let outlooks = examined.iter().map(|node| Outlook::of(node, &examined, criteria)).collect();
        let mut report = report(&examined, costs, criteria);
        for node in 0..nodes.len() {
            driver.note_eviction(node, &report, criteria);
        }

        // The probes may have revealed new servers. Wait until they are vetted, unless they could
        // not grant anyway.
        let readiness = report.readiness();
        let healthy: Vec<_> =
            (0..nodes.len()).filter(|&node| !readiness.has_obstacle(nodes[node].address())).collect();
        let deadline = env.now().saturating_add(criteria.timeout());
        for &node in &healthy {
            driver.checks.request(node);
            driver.await_vetting(&[node], 1, deadline).await;
        }

        if let Some(restart_guard) = &driver.restart_guard {
            report = report.hindered_by(restart_guard.assess(&**env, nodes).await);
        }

        // A server that failed vetting or evicts keys cannot grant, even after its quarantine.
        for (index, node) in nodes.iter().enumerate() {
            let seems_usable = healthy.contains(&index) || is_quarantined(&**node);
            if seems_usable && let CheckState::Unfit(error) = driver.checks.state(index) {
                report.add_unfit(&error);
            }
            if seems_usable && let Some(error) = driver.eviction_error(index) {
                report.add_unfit(&error);
            }
        }
        (report, outlooks)
    })
}

/// The report for a forked child, which must not lock its parent's mutexes.
fn report_fork(driver: &Driver, criteria: Criteria) -> Report {
    let mut examined = Vec::new();
    let mut costs = Vec::new();
    for (index, node) in driver.nodes().iter().enumerate() {
        let result = ExaminedNode::new(&**node, Err(driver.fork_error(index)));
        costs.push(restart::cost(&result, node.abilities().durability, MemoryStatus::Unknown, criteria));
        examined.push(result);
    }
    report(&examined, costs, criteria)
}

/// Whether the node is in quarantine, which is the case until its marker has a floor.
fn is_quarantined(node: &dyn Node) -> bool {
    node.memory_status().marker().is_some_and(|marker| marker.floor.is_none())
}

/// Examines all nodes concurrently, and predicts the cost of each one's restart.
fn examine<'a>(
    env: &'a Arc<dyn Env>,
    nodes: &'a [Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
) -> BoxFuture<'a, (Vec<ExaminedNode>, Vec<RestartCost>)> {
    Box::pin(async move {
        let examinations = nodes.iter().zip(identities).map(|(node, identity)| async move {
            let reply = examine_one(env, node, identity, criteria).await;
            ExaminedNode::new(&**node, reply)
        });
        let examined = join_all(examinations).await;

        let mut costs = Vec::with_capacity(examined.len());
        for (node, result) in nodes.iter().zip(&examined) {
            costs.push(restart::cost(result, node.abilities().durability, node.memory_status(), criteria));
        }
        (examined, costs)
    })
}

/// Reads a node's configuration, unless its probe has failed.
async fn examine_one(
    env: &Arc<dyn Env>,
    node: &Arc<dyn Node>,
    probe: Result<Identity, NodeError>,
    criteria: Criteria,
) -> Result<(Identity, Examination), NodeError> {
    let identity = probe?;
    let examination = with_timeout(env, node, criteria, Arc::clone(node).examine()).await?;
    Ok((identity, examination))
}

fn report(examined: &[ExaminedNode], costs: Vec<RestartCost>, criteria: Criteria) -> Report {
    Report::new(criteria.quorum, examined, findings::judge(examined, criteria)).with_restart_costs(costs)
}

async fn with_timeout<T>(
    env: &Arc<dyn Env>,
    node: &Arc<dyn Node>,
    criteria: Criteria,
    request: NodeFuture<T>,
) -> Result<T, NodeError> {
    let timeout = criteria.timeout();
    reply_within(&**env, &node.address().into(), timeout, request).await
}
