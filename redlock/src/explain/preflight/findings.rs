//! Describes the nodes, each by itself and all of them together.

use std::sync::Arc;
use std::time::Duration;

use super::{Criteria, ExaminedNode, Finding, Severity, offsets};
use crate::engine::fleet::voting::examine::{hazard_of, is_away};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::voting::restart_guard::{RestartGuardState, known_states};
use crate::engine::settings::fast_round_trip;
use crate::node::{
    ClockReading, Code, Detail, Examination, Identity, Level, Node, NodeError, NodeErrorKind, is_this_machine,
};
use crate::protocol::safety::assess::Hazard;
use crate::protocol::safety::membership;

/// All findings: first those about the nodes together, then those of each node.
pub(super) fn judge(examined: &[ExaminedNode], criteria: Criteria) -> Vec<Finding> {
    let mut findings = Vec::new();
    for found in fleet_findings(examined, criteria) {
        findings.push(if let [only] = examined { with_own_advice(only, found) } else { found });
    }

    let median = MedianClock::of(examined);
    for node in examined {
        for found in node_findings(node, median.as_ref(), criteria) {
            let finding = with_limit_of_votes(with_own_advice(node, found), node, examined, criteria);
            findings.push(finding.about(Arc::clone(&node.address)));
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
    let is_tolerated = finding.is(Code::ClockAgrees);
    if !is_tolerated && !finding.is(Code::ClockOffset) {
        return finding;
    }

    let Some(forecast) = offsets::forecast(node, examined, criteria) else { return finding };
    if is_tolerated && forecast.level == Level::Uncertain {
        return uncertain_clock();
    }

    let Some(mut warning) = forecast.finding else { return finding };
    warning.is_tolerated = is_tolerated;
    warning
}

/// The finding for a clock that may be too far off. It is only a note, because a slow link can make
/// a correct clock look wrong.
fn uncertain_clock() -> Finding {
    Code::ClockUncertain
        .note("its clock may be too far from the others, but the replies were too slow to tell")
        .with_advice("if this persists, synchronise the clocks: let NTP slew them on all nodes")
}

/// Replaces the general advice with the backend's own, if it has any for this finding.
fn with_own_advice(node: &ExaminedNode, finding: Finding) -> Finding {
    match node.examination() {
        Some(examination) => examination.with_own_advice(finding),
        None => finding,
    }
}

/// The findings about one node's settings, clock and speed, or about its failure.
fn node_findings(node: &ExaminedNode, median: Option<&MedianClock>, criteria: Criteria) -> Vec<Finding> {
    let examination = match &node.reply {
        Ok((_, examination)) => examination,
        Err(error) => return vec![describe_failure(error)],
    };

    let found = examination.findings.iter();
    let mut findings: Vec<_> = found.map(|found| with_verdict(found, node)).collect();
    // Passed checks are findings too. So an empty list means that nothing is known.
    if findings.is_empty() {
        findings.push(
            Code::NotExamined
                .unknown("does not report its configuration")
                .with_advice("check by hand that it neither forgets nor evicts locks"),
        );
    }

    if let Some(median) = median {
        findings.extend(median.judge(examination, criteria));
    }
    findings.extend(judge_speed(examination, criteria));
    findings
}

/// Adapts a store's finding to the verdict on its hazard, which depends on the client's settings.
fn with_verdict(found: &Finding, node: &ExaminedNode) -> Finding {
    let Some(hazard) = hazard_of(found) else { return found.clone() };
    if !node.fitness.is_refused_for(hazard) {
        return if hazard == Hazard::Eviction { allowed_eviction(found) } else { found.clone() };
    }

    let Detail::MissingId(field) = found.detail else { return found.clone().costing_the_vote() };
    let detail = format!(
        "the server's INFO has no {field}, so it cannot be shown to be independent of the other \
         nodes; use it as the only node, or replace it"
    );
    Finding::unusable(NodeError::not_applied(&node.address, NodeErrorKind::Unsupported, detail))
        .costing_the_vote()
}

/// The warning that replaces an error about eviction if the client accepts lost locks.
fn allowed_eviction(error: &Finding) -> Finding {
    // Other stores than Redis have no such policy, so they keep their own words.
    let Detail::Evicts { policy, .. } = &error.detail else {
        return error.reworded(Severity::Warning, error.text());
    };

    Code::Eviction
        .warning(format!(
            "can evict a held lock and its fencing counter when its memory is full, and then grant the \
             lock to a second holder (maxmemory-policy {policy}, allowEviction)"
        ))
        .with_advice("set maxmemory-policy to noeviction there")
        .with_detail(error.detail.clone())
}

fn describe_failure(error: &NodeError) -> Finding {
    if is_away(error) {
        return Finding::unreachable(error.clone());
    }

    Finding::unusable(error.clone()).costing_the_vote()
}

/// The findings that concern several nodes, or their number.
fn fleet_findings(examined: &[ExaminedNode], criteria: Criteria) -> Vec<Finding> {
    let nodes = examined.len();
    let replies: Vec<_> = examined.iter().filter_map(NodeFacts::of).collect();
    let mut findings = Vec::new();

    if replies.len() < criteria.quorum.size() {
        findings.push(no_quorum(replies.len(), criteria.quorum.size()));
    }
    findings.extend(same_servers(&replies));
    // Report a single point of failure only if the node has a `host`. A node without one runs
    // inside this process, or on several machines.
    if nodes == 1 && replies.iter().any(|node| node.examination.host.is_some()) {
        findings.push(
            Code::SingleServer
                .warning("there is one server: when it fails, no lock can be acquired")
                .with_advice("use three servers to tolerate one failure, five to tolerate two"),
        );
    }

    if !criteria.restart_guard && replies.iter().any(NodeFacts::may_lose_data) {
        // Turning the restart guard on does not help a node that consists of several servers, such
        // as a Cluster. Such a node has no `host`.
        let advice = if replies.iter().any(|node| node.examination.host.is_some()) {
            "set restartGuard = true if two holders would do harm"
        } else {
            "use independent servers with restartGuard = true if two holders would do harm"
        };
        findings.push(
            Code::NoRestartGuard
                .note("the restart guard is off: a node that loses its data can grant a held lock again")
                .with_advice(advice),
        );
    }

    // An even number of nodes is wasteful: with a majority quorum, four nodes tolerate one failure,
    // just as three do.
    if nodes.is_multiple_of(2) {
        findings.push(
            Code::EvenCount
                .warning(format!("{nodes} nodes tolerate no more failures than {}", nodes.saturating_sub(1)))
                .with_advice("add one node or leave one out, unless a node is being replaced"),
        );
    }
    findings.extend(same_hosts(&replies));

    if let Some(versions) = differing(&replies, |node| node.identity.version.clone()) {
        let note = Code::VersionsDiffer.note(format!("versions differ: {versions}"));
        findings.push(note.with_advice("this is harmless; upgrade one node at a time"));
    }
    if let Some(policies) = differing(&replies, |node| node.examination.eviction_policy.clone()) {
        let note = Code::PoliciesDiffer.note(format!("maxmemory-policy differs: {policies}"));
        findings.push(note.with_advice("set all of them to noeviction"));
    }
    findings
}

fn no_quorum(usable: usize, needed: usize) -> Finding {
    Code::NoQuorum
        .error(format!("no quorum: {needed} of the nodes must grant, but only {usable} can be used"))
        .with_advice("no lock can be acquired until more of them are usable")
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
            .any(|found| found.is(Code::IndependentMaster) || matches!(found.detail, Detail::Forgets { .. }))
    }
}

/// A finding for each node that leads to the same server as an earlier one.
fn same_servers(replies: &[NodeFacts<'_>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, node) in replies.iter().enumerate() {
        let instance = &node.identity.instance;
        if instance.is_none() {
            continue;
        }

        if let Some(earlier) = replies[..index].iter().find(|other| other.identity.instance == *instance) {
            findings.push(same_server(earlier.address, node.address));
        }
    }
    findings
}

/// The error for two addresses of one server. The second one loses its vote.
fn same_server(first: &str, second: &Arc<str>) -> Finding {
    let error = NodeError::not_applied(second, NodeErrorKind::Foreign, rejection::same_server(first));
    Code::SameServer
        .error(format!("{first} and {second} are the same server"))
        .with_advice(
            "every node must be a separate server, and the members of one ensemble share one URL: etcd://A,B,C or \
             zookeeper://A,B,C/PATH",
        )
        .with_detail(Detail::Failure(error))
}

/// Compares one property, such as the version, across the nodes that report it. Lists their
/// addresses and values if they disagree, and otherwise returns `None`.
fn differing(replies: &[NodeFacts<'_>], value_of: fn(&NodeFacts<'_>) -> Option<String>) -> Option<String> {
    let values: Vec<_> = replies.iter().filter_map(|node| Some((node.address, value_of(node)?))).collect();

    let (_, first) = values.first()?;
    if values.iter().all(|(_, value)| value == first) {
        return None;
    }

    let pairs: Vec<_> = values.iter().map(|(node, value)| format!("{node} has {value}")).collect();
    Some(pairs.join(", "))
}

/// The groups of nodes that share a host.
fn same_hosts(replies: &[NodeFacts<'_>]) -> Vec<Finding> {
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
    shared.map(|(host, nodes)| same_host(host, &nodes)).collect()
}

/// The finding for nodes that share a host, or this machine with `None`.
fn same_host(host: Option<&str>, nodes: &[Arc<str>]) -> Finding {
    let (others, last) = nodes.split_at(nodes.len().saturating_sub(1));
    let nodes = format!("{} and {}", others.join(", "), last.concat());

    match host {
        Some(host) => Code::SameHost
            .warning(format!("{nodes} run on one machine ({host}), and fail together"))
            .with_advice("run every node on a machine of its own"),
        None => Code::SameHost
            .note(format!("{nodes} run on this machine"))
            .with_advice("good for tests; in production run every node on a machine of its own"),
    }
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

        clocks.sort_unstable_by_key(ClockReading::middle);
        Some(Self { median: clocks[clocks.len() / 2] })
    }

    /// Compares a node's clock with the median. Reports it as off only if the difference exceeds
    /// the drift allowance even after allowing for measurement error.
    fn judge(&self, examination: &Examination, criteria: Criteria) -> Option<Finding> {
        let clock = examination.clock?;
        let difference = clock.middle().saturating_sub(self.median.middle());
        let off = Duration::from_micros(difference.unsigned_abs());
        let allowance = criteria.drift.allowance(criteria.ttl);

        // The possible error of the two readings is not held against the clock.
        let certain = off.saturating_sub(clock.error().saturating_add(self.median.error()));
        if certain > allowance {
            return Some(offsets::wrong_clock(difference, allowance));
        }

        let shown = off.max(Duration::from_millis(1));
        Some(Code::ClockAgrees.good(format!("clock within {shown:.1?}")).with_detail(Detail::Measured(off)))
    }
}

/// Compares the median round trip with the node timeout. `None` if no round trip was measured.
fn judge_speed(examination: &Examination, criteria: Criteria) -> Option<Finding> {
    let mut round_trips = examination.round_trips.clone();
    round_trips.sort_unstable();
    let median = *round_trips.get(round_trips.len() / 2)?;

    let timeout = criteria.node_timeout;
    if median <= fast_round_trip(timeout) {
        let passed = Code::FastReplies.good(format!("answers in {median:.1?}"));
        return Some(passed.with_detail(Detail::Measured(median)));
    }

    let slow = Code::SlowReplies
        .warning(format!("takes {median:.1?} for a round trip, and nodeTimeout is {timeout:?}"))
        .with_advice(
            "set nodeTimeout to five times the round trip or more, and keep the TTL well above it; or use closer nodes",
        );
    Some(if median > timeout { slow.blocking(NodeErrorKind::Timeout) } else { slow })
}

/// Returns findings about conflicting or unfinished node set changes that the rosters show.
pub(crate) fn roster_findings(restart_guard: &RestartGuardState, nodes: &[Arc<dyn Node>]) -> Vec<Finding> {
    let seen = known_states(nodes);
    let verdicts = &restart_guard.state().verdicts;
    let fleet = verdicts.judgement(&seen).agreed.ours.fleet;
    let list = verdicts.list(&seen);
    let mut findings = Vec::new();

    if let Some((number, servers)) = membership::overfull_set(fleet, &list) {
        let what = format!(
            "node set {number} has more servers than it has nodes ({}): two changes have opened it, and \
                 clients with different lists do not exclude each other",
            servers.join(", ")
        );
        let advice = "stop the clients of one list, and then finish the other change";
        findings.push(Code::NodeSetConflict.error(what).with_advice(advice));
    }

    if let Some((number, members)) = membership::pending_plan(fleet, &list) {
        let addresses = members.addresses().join(", ");
        let what = format!(
            "a pending change, which would create node set {number} ({addresses}), blocks all other changes"
        );
        let advice = "if it was interrupted, repeat it, or delete its plan with --abandon";
        findings.push(Code::PendingChange.note(what).with_advice(advice));
    }

    findings
}

#[cfg(test)]
pub(super) mod tests;
