//! Judges the nodes, each by itself and all of them together. Pure code without I/O.

use std::sync::Arc;
use std::time::Duration;

use super::{Criteria, ExaminedNode, Finding, FindingKind, offsets};
use crate::compact::{sort_few, sort_few_by_key};
use crate::node::{
    ClockReading, Code, CodedKind, Examination, Identity, Level, NodeError, NodeErrorKind, is_this_machine,
};

/// A node counts as slow if its round trip exceeds the node timeout divided by this. That leaves
/// too little headroom for a latency spike.
const SLOW_TIMEOUT_DIVISOR: u32 = 4;

/// All findings: first those about the nodes together, then those of each node.
pub(super) fn judge(examined: &[ExaminedNode], criteria: Criteria) -> Vec<Finding> {
    let mut findings = Vec::new();
    for found in fleet_findings(examined, criteria) {
        let fitted_advice = if let [only] = examined { own_advice(only, &found.kind) } else { None };
        findings.push(Finding { fitted_advice, ..found.about(None) });
    }

    let median = MedianClock::of(examined);
    for node in examined {
        for found in node_findings(node, median.as_ref(), criteria) {
            let fitted_advice = own_advice(node, &found.kind);
            let finding = Finding { fitted_advice, ..found.about(Some(Arc::clone(&node.address))) };
            findings.push(with_limit_of_votes(finding, node, examined, criteria));
        }
    }
    findings
}

/// Replaces a clock finding with a warning if the clock is so far off that a new client would
/// ignore the node's votes, now or while another node is down.
///
/// Votes are ignored beyond half the drift allowance. If the clock is still within the full
/// allowance, the warning is marked as tolerated, so that it does not keep a strict client from
/// starting.
fn with_limit_of_votes(
    finding: Finding,
    node: &ExaminedNode,
    examined: &[ExaminedNode],
    criteria: Criteria,
) -> Finding {
    let is_tolerated = match finding.kind {
        FindingKind::ClockAgrees { .. } => true,
        FindingKind::ClockOff { .. } => false,
        _ => return finding,
    };

    let Some(forecast) = offsets::forecast(node, examined, criteria) else { return finding };
    if is_tolerated && forecast.level == Level::Uncertain {
        return uncertain_clock().about(finding.node);
    }

    let fitted_advice = forecast.advice();
    match forecast.finding {
        Some(found) => Finding { fitted_advice, is_tolerated, ..found.about(finding.node) },
        None => finding,
    }
}

/// The finding for a clock that may be too far off. It is only a note, because a slow link can make
/// a correct clock look wrong.
fn uncertain_clock() -> CodedKind {
    Code::ClockUncertain
        .note("its clock may be too far from the others, but the replies were too slow to tell")
        .with_advice("if this persists, synchronise the clocks: let NTP slew them on all nodes")
}

/// The backend's own advice for a finding, if it has any. It replaces the general advice.
fn own_advice(node: &ExaminedNode, kind: &FindingKind) -> Option<String> {
    let (_, examination) = node.reply.as_ref().ok()?;
    let advise = examination.advise?;
    advise(kind).map(str::to_owned)
}

/// The findings about one node's settings, clock and speed, or about its failure.
fn node_findings(node: &ExaminedNode, median: Option<&MedianClock>, criteria: Criteria) -> Vec<CodedKind> {
    let examination = match &node.reply {
        Ok((_, examination)) => examination,
        Err(error) => return vec![judge_failure(error).into()],
    };

    let found = examination.coded_findings().into_iter();
    let mut kinds: Vec<_> = found.map(|found| apply_settings(found, &node.address, criteria)).collect();
    // Passed checks are findings too. So an empty list means that nothing is known.
    if kinds.is_empty() {
        kinds.push(FindingKind::NotExamined.into());
    }

    if let Some(median) = median {
        kinds.extend(median.judge(examination, criteria).map(CodedKind::from));
    }
    kinds.extend(judge_speed(examination, criteria).map(CodedKind::from));
    kinds
}

/// Adjusts the findings whose severity depends on the client's settings.
fn apply_settings(found: CodedKind, node: &Arc<str>, criteria: Criteria) -> CodedKind {
    match found.kind {
        FindingKind::Evicts { policy, maxmemory: 1.. } | FindingKind::MayEvict { policy }
            if criteria.allow_eviction =>
        {
            FindingKind::EvictionAllowed { policy }.into()
        }
        FindingKind::Unidentified { field } if criteria.quorum.nodes() > 1 => {
            let detail = format!(
                "the server's INFO has no {field}, so it cannot be shown to be independent of the other \
                 nodes; use it as the only node, or replace it"
            );
            let error = NodeError::not_applied(node, NodeErrorKind::Unsupported, detail);
            FindingKind::Unusable { error }.into()
        }
        _ => found,
    }
}

/// A node is unreachable if its error is transient, and otherwise unusable.
fn judge_failure(error: &NodeError) -> FindingKind {
    let error = error.clone();
    match error.kind {
        // The probe found a replica. Waiting does not turn it into a master.
        NodeErrorKind::ReadOnly => FindingKind::Unusable { error },
        kind if kind.is_transient() => FindingKind::Unreachable { error },
        _ => FindingKind::Unusable { error },
    }
}

/// The findings that concern several nodes, or their number.
fn fleet_findings(examined: &[ExaminedNode], criteria: Criteria) -> Vec<CodedKind> {
    let nodes = examined.len();
    let replies: Vec<_> = examined.iter().filter_map(NodeFacts::of).collect();
    let mut kinds = Vec::new();

    if replies.len() < criteria.quorum.size() {
        kinds.push(FindingKind::NoQuorum { usable: replies.len(), needed: criteria.quorum.size() }.into());
    }
    kinds.extend(same_servers(&replies).into_iter().map(CodedKind::from));
    // Report a single point of failure only if the node has a `host`. A node without one runs
    // inside this process, or on several machines.
    if nodes == 1 && replies.iter().any(|node| node.examination.host.is_some()) {
        kinds.push(FindingKind::SingleNode.into());
    }

    if !criteria.restart_guard && replies.iter().any(NodeFacts::may_lose_data) {
        // Turning the restart guard on does not help a node that consists of several servers, such
        // as a Cluster. Such a node has no `host`.
        let advice = if replies.iter().any(|node| node.examination.host.is_some()) {
            "set restartGuard = true if two holders would do harm"
        } else {
            "use independent servers with restartGuard = true if two holders would do harm"
        };
        kinds.push(
            Code::NoRestartGuard
                .note("the restart guard is off: a node that loses its data can grant a held lock again")
                .with_advice(advice),
        );
    }

    // An even number of nodes is wasteful: with a majority quorum, four nodes tolerate one failure,
    // just as three do.
    if nodes.is_multiple_of(2) {
        kinds.push(FindingKind::EvenNodes { nodes }.into());
    }
    kinds.extend(same_hosts(&replies).into_iter().map(CodedKind::from));

    if let Some(versions) = differing(&replies, |node| node.identity.version.clone()) {
        kinds.push(FindingKind::VersionsDiffer { versions }.into());
    }
    if let Some(policies) = differing(&replies, |node| node.examination.eviction_policy.clone()) {
        kinds.push(FindingKind::PoliciesDiffer { policies }.into());
    }
    kinds
}

/// A node whose examination has succeeded.
struct NodeFacts<'a> {
    address: &'a Arc<str>,
    identity: &'a Identity,
    examination: &'a Examination,
}

impl<'a> NodeFacts<'a> {
    fn of(node: &'a ExaminedNode) -> Option<Self> {
        let (identity, examination) = node.reply.as_ref().ok()?;
        Some(Self { address: &node.address, identity, examination })
    }

    /// Whether the node could lose its locks. That is true of every independent Redis master,
    /// because it can be flushed even if it has persistence.
    fn may_lose_data(&self) -> bool {
        self.examination
            .findings
            .iter()
            .any(|kind| matches!(kind, FindingKind::IndependentMaster | FindingKind::ForgetsOnRestart { .. }))
    }
}

/// A finding for each node that leads to the same server as an earlier one.
fn same_servers(replies: &[NodeFacts<'_>]) -> Vec<FindingKind> {
    let mut kinds = Vec::new();
    for (index, node) in replies.iter().enumerate() {
        let instance = &node.identity.instance;
        if instance.is_none() {
            continue;
        }

        if let Some(earlier) = replies[..index].iter().find(|other| other.identity.instance == *instance) {
            kinds.push(FindingKind::SameServer {
                first: Arc::clone(earlier.address),
                second: Arc::clone(node.address),
            });
        }
    }
    kinds
}

/// Compares one property, such as the version, across the nodes that report it. Returns their
/// addresses and values if they disagree, and otherwise `None`.
fn differing(
    replies: &[NodeFacts<'_>],
    value_of: fn(&NodeFacts<'_>) -> Option<String>,
) -> Option<Vec<(Arc<str>, String)>> {
    let values: Vec<_> =
        replies.iter().filter_map(|node| Some((Arc::clone(node.address), value_of(node)?))).collect();

    let (_, first) = values.first()?;
    if values.iter().all(|(_, value)| value == first) {
        return None;
    }
    Some(values)
}

/// The groups of nodes that share a host.
fn same_hosts(replies: &[NodeFacts<'_>]) -> Vec<FindingKind> {
    let mut hosts: Vec<(Option<&str>, Vec<Arc<str>>)> = Vec::new();
    for node in replies {
        let Some(host) = node.examination.host.as_deref() else { continue };

        // All names of this machine count as one host.
        let host = if is_this_machine(host) { None } else { Some(host) };
        match hosts.iter_mut().find(|(known, _)| *known == host) {
            Some((_, nodes)) => nodes.push(Arc::clone(node.address)),
            None => hosts.push((host, vec![Arc::clone(node.address)])),
        }
    }

    let shared = hosts.into_iter().filter(|(_, nodes)| nodes.len() > 1);
    shared
        .map(|(host, nodes)| match host {
            Some(host) => FindingKind::SameHost { host: host.to_owned(), nodes },
            None => FindingKind::SameHostLocal { nodes },
        })
        .collect()
}

/// The clocks of the nodes. Their median is taken as the correct time.
struct MedianClock {
    median: ClockReading,
}

impl MedianClock {
    /// `None` if fewer than two nodes report their time, because there is nothing to compare.
    fn of(examined: &[ExaminedNode]) -> Option<Self> {
        let replies = examined.iter().filter_map(NodeFacts::of);
        let mut clocks: Vec<ClockReading> = replies.filter_map(|node| node.examination.clock).collect();
        if clocks.len() < 2 {
            return None;
        }

        sort_few_by_key(&mut clocks, ClockReading::middle);
        Some(Self { median: clocks[clocks.len() / 2] })
    }

    /// Compares a node's clock with the median. Reports it as off only if the difference exceeds
    /// the drift allowance even after allowing for measurement error.
    fn judge(&self, examination: &Examination, criteria: Criteria) -> Option<FindingKind> {
        let clock = examination.clock?;
        let difference = clock.middle().saturating_sub(self.median.middle());
        let off = Duration::from_micros(difference.unsigned_abs());
        let allowance = criteria.drift.allowance(criteria.ttl);

        // The possible error of the two readings is not held against the clock.
        let certain = off.saturating_sub(clock.error().saturating_add(self.median.error()));
        if certain > allowance {
            return Some(FindingKind::ClockOff { off, ahead: difference > 0, allowance });
        }
        Some(FindingKind::ClockAgrees { off })
    }
}

/// Compares the median round trip with the node timeout. `None` if no round trip was measured.
fn judge_speed(examination: &Examination, criteria: Criteria) -> Option<FindingKind> {
    let mut round_trips = examination.round_trips.clone();
    sort_few(&mut round_trips);
    let median = *round_trips.get(round_trips.len() / 2)?;

    let timeout = criteria.node_timeout;
    if median > timeout / SLOW_TIMEOUT_DIVISOR {
        return Some(FindingKind::Slow { median, timeout });
    }
    Some(FindingKind::Prompt { median })
}

#[cfg(test)]
mod tests;
