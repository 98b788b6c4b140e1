//! Asks the nodes how they are configured, and reports what could lose a lock.

mod findings;
mod report;
mod restart;

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::compact::{SortFew as _, join_all};
use crate::engine::dispatch::reply_within;
use crate::engine::fleet::{CheckState, Driver};
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::id::Ttl;
use crate::node::{
    Examination, Finding, FindingKind, Identity, Node, NodeError, NodeErrorKind, NodeFuture, Severity,
};
use crate::protocol::{DriftFactor, Quorum};

pub(crate) use report::OneLine;
pub use report::Report;
pub use restart::{RestartCost, RestartEffect};

/// The minimum time that a node gets to describe its configuration. Backends detect nodes that hang before this.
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
        let (ttl, drift) = (settings.ttl, settings.drift_factor);
        Self {
            quorum,
            ttl,
            node_timeout: settings.node_timeout(ttl),
            allow_eviction: settings.allow_eviction,
            restart_guard: settings.restart_guard,
            trust_aof: settings.trust_aof,
            max_ttl: settings.max_ttl,
            drift,
        }
    }

    /// The time that a node gets for a probe or an examination.
    pub(crate) fn timeout(&self) -> Duration {
        self.node_timeout.saturating_mul(TIMEOUT_FACTOR).max(MIN_TIMEOUT)
    }
}

/// The extent of a report for an operator.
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
    /// Its identity and configuration, or why it gave none.
    reply: Result<(Identity, Examination), NodeError>,
}

/// Probes all nodes.
pub(crate) async fn probe(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    criteria: Criteria,
) -> Vec<Result<Identity, NodeError>> {
    join_all(nodes.iter().map(|node| with_timeout(env, node, criteria, Arc::clone(node).probe()))).await
}

/// Asks nodes that were probed how they are configured.
pub(crate) async fn run_on_probed(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
) -> Report {
    let (examined, costs) = examine(env, nodes, identities, criteria).await;
    report(&examined, costs, criteria)
}

/// As [`run_on_probed`], for one node. Its clock is compared with the known clocks of the others.
pub(crate) async fn run_on_one(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    index: usize,
    identity: &Identity,
    criteria: Criteria,
) -> Report {
    let (mut examined, costs) =
        examine(env, &nodes[index..=index], vec![Ok(identity.clone())], criteria).await;
    for (_, other) in nodes.iter().enumerate().filter(|&(other, _)| other != index) {
        let clock = other.clock().filter(|_| other.abilities().settable_clock);
        let reply = Ok((Identity::default(), Examination { clock, ..Examination::default() }));
        examined.push(ExaminedNode { address: other.address().into(), reply });
    }
    report(&examined, costs, criteria).about(nodes[index].address())
}

/// As [`run_on_probed`], for connections that only read. They skip the checks of `trust_aof`, so a node that
/// would fail those is reported as a client would find it.
pub(crate) async fn run_for_client(
    env: &Arc<dyn Env>,
    nodes: &[Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
    depth: Depth,
) -> Report {
    let (mut examined, costs) = examine(env, nodes, identities, criteria).await;
    let contradicted = match depth {
        Depth::Diagnosis => {
            join_all(examined.iter_mut().map(|node| diagnose(node, criteria.ttl))).await.concat()
        }
        Depth::Readiness => Vec::new(),
    };

    for (node, cost) in examined.iter_mut().zip(&costs) {
        if let Ok((_, examination)) = &mut node.reply {
            examination.findings.append(&mut examination.expiring);
        }
        if cost.effect == RestartEffect::Unusable {
            let detail = cost.reason.clone();
            node.reply = Err(NodeError::without_effect(&node.address, NodeErrorKind::Denied, detail));
        }
    }

    // Findings about the whole fleet build on the passed checks, so those are removed last.
    let mut findings = findings::judge(&examined, criteria);
    findings.retain(|finding| !contradicted.iter().any(|passed| is_same_check(passed, finding)));
    Report::new(criteria.quorum, &examined, findings).with_restart_costs(costs)
}

/// Adds the findings about a node's failover. Returns the passed checks that they contradict.
async fn diagnose(node: &mut ExaminedNode, ttl: Ttl) -> Vec<Finding> {
    let Ok((_, examination)) = &mut node.reply else { return Vec::new() };
    let Some(diagnosis) = examination.diagnosis.take() else { return Vec::new() };
    let problems = diagnosis.run(ttl).await;

    let mut contradicted = vec![FindingKind::IndependentMaster];
    if !problems.is_empty() {
        // The check of the permissions has not covered the commands that protect a failover.
        contradicted.push(FindingKind::Permitted);
    }

    examination.findings.extend(problems);
    contradicted.into_iter().map(|kind| Finding::new(Some(Arc::clone(&node.address)), kind)).collect()
}

fn is_same_check(one: &Finding, other: &Finding) -> bool {
    one.node == other.node && discriminant(&one.kind) == discriminant(&other.kind)
}

/// Runs the preflight checks for a running client, and adds the known state of the nodes.
pub(crate) fn run_on_driver(driver: &Driver, criteria: Criteria) -> BoxFuture<'_, Report> {
    Box::pin(async move {
        let (env, nodes) = (&driver.env, driver.nodes());
        let mut probes = driver.probe_each(0..nodes.len(), criteria.timeout()).await;
        probes.sort_few_by_key(|&(node, _)| node);
        let probes = probes.into_iter().map(|(_, reply)| reply).collect();
        let mut report = run_on_probed(env, nodes, probes, criteria).await;
        // The probes may have shown new servers. One that has an obstacle anyway is not waited for.
        let obstacles = report.readiness().obstacles;
        let is_healthy =
            |&node: &usize| obstacles.iter().all(|obstacle| *obstacle.node != *nodes[node].address());
        let healthy: Vec<_> = (0..nodes.len()).filter(is_healthy).collect();
        let deadline = env.now().saturating_add(criteria.timeout());
        for &node in &healthy {
            driver.checks.request(node);
            driver.await_vetting(&[node], 1, deadline).await;
        }
        if let Some(health) = &driver.health {
            report = report.hindered_by(health.assess(&**env, nodes).await);
        }
        let is_quarantined =
            |node: usize| nodes[node].standing().marker().is_some_and(|marker| marker.floor.is_none());
        for node in (0..nodes.len()).filter(|node| healthy.contains(node) || is_quarantined(*node)) {
            if let CheckState::Unfit(error) = driver.checks.state(node) {
                report.add_unfit(&error);
            }
        }
        report
    })
}

fn examine<'a>(
    env: &'a Arc<dyn Env>,
    nodes: &'a [Arc<dyn Node>],
    identities: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
) -> BoxFuture<'a, (Vec<ExaminedNode>, Vec<RestartCost>)> {
    Box::pin(async move {
        let looks = nodes.iter().zip(identities).map(|(node, identity)| async move {
            let reply = match identity {
                Ok(identity) => {
                    let examination = with_timeout(env, node, criteria, Arc::clone(node).examine()).await;
                    examination.map(|examination| (identity, examination))
                }
                Err(error) => Err(error),
            };
            ExaminedNode { address: node.address().into(), reply }
        });
        let examined = join_all(looks).await;
        let cost = |(node, reply): (&Arc<dyn Node>, _)| {
            restart::cost(reply, node.abilities().durability, node.standing(), criteria)
        };
        let costs = nodes.iter().zip(&examined).map(cost).collect();
        (examined, costs)
    })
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
