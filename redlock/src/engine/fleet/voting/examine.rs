//! Reads the configuration of the nodes, and passes their hazards to `protocol::safety::assess`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::compact::join_all;
use crate::engine::dispatch::reply_within;
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::id::Ttl;
use crate::node::{
    Cause, Code, Detail, Durability, Examination, Finding, Identity, LockDurations, MemoryStatus, Node,
    NodeError, NodeErrorKind, NodeFuture, Severity,
};
use crate::protocol::renewal_pace::spare_validity;
use crate::protocol::safety::assess::{Facts, Fitness, Hazard, Rules, assess};
use crate::protocol::{DriftFactor, Quorum};

/// The minimum time that a node gets to report its configuration. If a node hangs, its backend
/// notices sooner than this.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
/// An examination has several round trips, so it gets this many node timeouts.
const TIMEOUT_FACTOR: u32 = 4;

/// The settings that the nodes are judged against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Criteria {
    pub(crate) quorum: Quorum,
    pub(crate) ttl: Ttl,
    pub(crate) node_timeout: Duration,
    pub(crate) drift: DriftFactor,
    pub(crate) allow_eviction: bool,
    pub(crate) restart_guard: bool,
    pub(crate) trust_aof: bool,
    pub(crate) max_ttl: Ttl,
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

    pub(crate) fn rules(&self) -> Rules {
        Rules { quorum: self.quorum, allow_eviction: self.allow_eviction }
    }

    pub(crate) fn lock_durations(&self) -> LockDurations {
        let quarantine = if self.restart_guard { self.max_ttl.get() } else { Duration::ZERO };
        LockDurations { ttl: self.ttl, leeway: spare_validity(self.ttl, self.drift), quarantine }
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

/// The reply of one node to an examination, and the verdict on it.
#[derive(Debug, Clone)]
pub(crate) struct ExaminedNode {
    pub(crate) address: Arc<str>,
    pub(crate) has_settable_clock: bool,
    pub(crate) durability: Durability,
    pub(crate) status: MemoryStatus,
    /// Its identity and configuration, or the error from reading them.
    pub(crate) reply: Result<(Identity, Examination), NodeError>,
    pub(crate) fitness: Fitness,
}

impl ExaminedNode {
    /// A node that has not been assessed, and so has no vote.
    pub(crate) fn new(
        node: &dyn Node,
        status: MemoryStatus,
        reply: Result<(Identity, Examination), NodeError>,
    ) -> Self {
        let abilities = node.abilities();
        Self {
            address: node.address().into(),
            has_settable_clock: abilities.settable_clock,
            durability: abilities.durability,
            status,
            reply,
            fitness: Fitness::Away,
        }
    }

    pub(crate) fn examination(&self) -> Option<&Examination> {
        self.reply.as_ref().ok().map(|(_, examination)| examination)
    }

    pub(crate) fn facts(&self) -> Facts {
        match &self.reply {
            Ok((_, examination)) => {
                Facts::Replied(examination.findings.iter().filter_map(hazard_of).collect())
            }
            Err(error) if is_away(error) => Facts::Silent,
            Err(error) if only_costs_a_vote(error) => Facts::Replied(vec![Hazard::Unusable]),
            Err(_) => Facts::Replied(vec![Hazard::Misdirected]),
        }
    }
}

/// The hazard that a store reports with this finding. Every error is one, whatever its words.
pub(crate) fn hazard_of(finding: &Finding) -> Option<Hazard> {
    let hazard = match finding.detail {
        Detail::MissingId(_) => Hazard::MissingId,
        _ if finding.severity() < Severity::Error => return None,
        _ if is_outage(finding) => Hazard::Outage,
        Detail::RefusesWrites { .. } => Hazard::NeedsReplicas,
        _ if finding.is(Code::Eviction) => Hazard::Eviction,
        _ if finding.is(Code::SeveralStores) || finding.is(Code::WrongServer) => Hazard::Misdirected,
        _ => Hazard::Unusable,
    };
    Some(hazard)
}

/// Whether the finding may end by itself. Any other problem calls for a change of settings.
pub(crate) fn is_outage(finding: &Finding) -> bool {
    if let Detail::RefusesWrites { is_caused_by_setting, .. } = finding.detail {
        return !is_caused_by_setting;
    }

    finding.is(Code::Unreachable) || finding.is(Code::NoQuorum)
}

/// Whether this failure of a probe or an examination may end by itself. Waiting does not turn a
/// replica into a master.
pub(crate) fn is_away(error: &NodeError) -> bool {
    error.kind.is_transient() && error.kind != NodeErrorKind::ReadOnly
}

/// Whether a node with this error is no worse than one that is down, so that a client may start
/// without it. An address that leads to other servers than intended is worse: other clients may
/// count votes from there.
pub(crate) fn only_costs_a_vote(error: &NodeError) -> bool {
    error.kind != NodeErrorKind::Foreign || error.cause == Cause::LaterMarker
}

/// Probes all nodes.
pub(crate) async fn probe(
    env: &dyn Env,
    nodes: &[Arc<dyn Node>],
    criteria: Criteria,
) -> Vec<Result<Identity, NodeError>> {
    join_all(nodes.iter().map(|node| with_timeout(env, node, criteria, Arc::clone(node).probe()))).await
}

/// Examines the nodes whose probes have returned an identity, and assesses all of them.
pub(crate) fn examine<'a>(
    env: &'a dyn Env,
    nodes: &'a [Arc<dyn Node>],
    probes: Vec<Result<Identity, NodeError>>,
    criteria: Criteria,
) -> BoxFuture<'a, Vec<ExaminedNode>> {
    Box::pin(async move {
        let examinations = nodes.iter().zip(probes).map(|(node, probe)| async move {
            let reply = read_configuration(env, node, probe, criteria).await;
            ExaminedNode::new(&**node, node.memory_status(), reply)
        });
        let mut examined = join_all(examinations).await;

        let facts: Vec<_> = examined.iter().map(ExaminedNode::facts).collect();
        for (node, fitness) in examined.iter_mut().zip(assess(&facts, criteria.rules())) {
            node.fitness = fitness;
        }
        examined
    })
}

async fn read_configuration(
    env: &dyn Env,
    node: &Arc<dyn Node>,
    probe: Result<Identity, NodeError>,
    criteria: Criteria,
) -> Result<(Identity, Examination), NodeError> {
    let identity = probe?;
    let examination = with_timeout(env, node, criteria, Arc::clone(node).examine()).await?;
    Ok((identity, examination))
}

async fn with_timeout<T>(
    env: &dyn Env,
    node: &Arc<dyn Node>,
    criteria: Criteria,
    request: NodeFuture<T>,
) -> Result<T, NodeError> {
    reply_within(env, &node.address().into(), criteria.timeout(), request).await
}
