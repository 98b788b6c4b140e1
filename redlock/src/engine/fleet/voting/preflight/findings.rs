//! Judges the nodes, each by itself and all of them together. Pure code without I/O.

use std::sync::Arc;
use std::time::Duration;

use super::{Criteria, ExaminedNode, Finding, FindingKind, Severity};
use crate::compact::SortFew as _;
use crate::node::{ClockReading, Examination, Identity, NodeError, NodeErrorKind, is_this_machine};

/// A node is slow if its round trip takes more than one part in this many of the node timeout. It then has
/// too little reserve for a bad moment.
const SLOW_TIMEOUT_DIVISOR: u32 = 4;

pub(super) fn judge(examined: &[ExaminedNode], criteria: Criteria) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        fleet_findings(examined, criteria).map(|kind| Finding::new(None, kind)).collect();
    let clocks = MedianClock::of(examined);
    for ExaminedNode { address, reply } in examined {
        let kinds = match reply {
            Ok((_, examination)) => {
                let found = examination.findings.iter().cloned();
                let mut kinds: Vec<_> = found.map(|kind| apply_settings(kind, address, criteria)).collect();
                if kinds.is_empty() {
                    kinds.push(FindingKind::NotExamined);
                }
                kinds.extend(clocks.as_ref().and_then(|clocks| clocks.judge(examination, criteria)));
                kinds.extend(judge_speed(examination, criteria));
                kinds
            }
            Err(error) => vec![judge_failure(error)],
        };
        findings.extend(kinds.into_iter().map(|kind| Finding::new(Some(Arc::clone(address)), kind)));
    }
    findings
}

/// Adjusts the findings whose severity depends on the client's settings.
fn apply_settings(kind: FindingKind, node: &Arc<str>, criteria: Criteria) -> FindingKind {
    match kind {
        FindingKind::Evicts { policy, maxmemory: 1.. } | FindingKind::MayEvict { policy }
            if criteria.allow_eviction =>
        {
            FindingKind::EvictionAllowed { policy }
        }
        FindingKind::Unidentified { field } if criteria.quorum.nodes() > 1 => {
            let detail = format!(
                "the server's INFO has no {field}, so it cannot be shown to be independent of the other \
                 nodes; use it as the only node, or replace it"
            );
            FindingKind::Unusable {
                error: NodeError::without_effect(node, NodeErrorKind::Unsupported, detail),
            }
        }
        kind => kind,
    }
}

fn judge_failure(error: &NodeError) -> FindingKind {
    let error = error.clone();
    match error.kind {
        // The probe found a replica. Waiting does not turn it into a master.
        NodeErrorKind::ReadOnly => FindingKind::Unusable { error },
        kind if kind.is_transient() => FindingKind::Unreachable { error },
        _ => FindingKind::Unusable { error },
    }
}

fn fleet_findings(examined: &[ExaminedNode], criteria: Criteria) -> impl Iterator<Item = FindingKind> {
    let nodes = examined.len();
    let replies =
        || examined.iter().filter_map(|examined| Some((&examined.address, examined.reply.as_ref().ok()?)));
    let mut kinds = Vec::new();

    let usable = replies().count();
    if usable < criteria.quorum.size() {
        kinds.push(FindingKind::NoQuorum { usable, needed: criteria.quorum.size() });
    }
    let instances =
        replies().filter_map(|(address, (identity, _))| Some((address, identity.instance.as_ref()?)));
    let instances: Vec<_> = instances.collect();
    for (index, (second, instance)) in instances.iter().enumerate() {
        let earlier = instances.iter().take(index).find(|(_, earlier)| earlier == instance);
        kinds.extend(earlier.map(|(first, _)| FindingKind::SameServer {
            first: Arc::clone(first),
            second: Arc::clone(second),
        }));
    }
    if nodes == 1 && replies().any(|(_, (_, examination))| examination.host.is_some()) {
        kinds.push(FindingKind::SingleNode);
    }
    let may_forget = |kind: &FindingKind| {
        matches!(kind, FindingKind::IndependentMaster | FindingKind::ForgetsOnRestart { .. })
    };
    if !criteria.restart_guard && replies().any(|(_, (_, seen))| seen.findings.iter().any(may_forget)) {
        kinds.push(FindingKind::Other {
            severity: Severity::Note,
            what: "the restart guard is off: a node that loses its data can grant a held lock again"
                .to_owned(),
            advice: Some("set restartGuard = true if two holders would do harm".to_owned()),
        });
    }
    if nodes.is_multiple_of(2) {
        kinds.push(FindingKind::EvenNodes { nodes });
    }
    kinds.extend(same_hosts(replies()));

    let differ = |values: Vec<(Arc<str>, String)>| {
        let differ = values.iter().any(|(_, value)| values.first().is_some_and(|(_, first)| first != value));
        differ.then_some(values)
    };
    let versions = replies().filter_map(|(address, (identity, _))| pair(address, identity.version.as_ref()));
    kinds.extend(differ(versions.collect()).map(|versions| FindingKind::VersionsDiffer { versions }));
    let policies = replies().filter_map(|(address, (_, seen))| pair(address, seen.eviction_policy.as_ref()));
    kinds.extend(differ(policies.collect()).map(|policies| FindingKind::PoliciesDiffer { policies }));
    kinds.into_iter()
}

fn pair(address: &Arc<str>, value: Option<&String>) -> Option<(Arc<str>, String)> {
    Some((Arc::clone(address), value?.clone()))
}

/// The groups of nodes that share a host.
fn same_hosts<'a>(
    replies: impl Iterator<Item = (&'a Arc<str>, &'a (Identity, Examination))>,
) -> Vec<FindingKind> {
    let mut hosts: Vec<(Option<&str>, Vec<Arc<str>>)> = Vec::new();
    for (address, (_, examination)) in replies {
        let Some(host) = examination.host.as_deref() else { continue };
        // All names of this machine count as one host: `None`.
        let host = Some(host).filter(|host| !is_this_machine(host));
        match hosts.iter_mut().find(|(known, _)| *known == host) {
            Some((_, nodes)) => nodes.push(Arc::clone(address)),
            None => hosts.push((host, vec![Arc::clone(address)])),
        }
    }
    let shared = hosts.into_iter().filter(|(_, nodes)| nodes.len() > 1);
    let kind = |(host, nodes): (Option<&str>, _)| match host {
        Some(host) => FindingKind::SameHost { host: host.to_owned(), nodes },
        None => FindingKind::SameHostLocal { nodes },
    };
    shared.map(kind).collect()
}

/// The clocks of the nodes. Their median is taken as the correct time.
struct MedianClock {
    median: ClockReading,
}

impl MedianClock {
    /// `None` if fewer than two nodes report their time, because there is nothing to compare.
    fn of(examined: &[ExaminedNode]) -> Option<Self> {
        let clocks = examined.iter().filter_map(|examined| examined.reply.as_ref().ok()?.1.clock);
        let mut clocks: Vec<ClockReading> = clocks.collect();
        clocks.sort_few_by_key(ClockReading::middle);
        let median = clocks.get(clocks.len() / 2).filter(|_| clocks.len() > 1).copied()?;
        Some(Self { median })
    }

    fn judge(&self, examination: &Examination, criteria: Criteria) -> Option<FindingKind> {
        let clock = examination.clock?;
        let difference = clock.middle().saturating_sub(self.median.middle());
        let off = Duration::from_micros(difference.unsigned_abs());
        let allowance = criteria.drift.allowance(criteria.ttl);
        // The possible error of the two readings is not held against the clock.
        let certain = off.saturating_sub(clock.error().saturating_add(self.median.error()));
        Some(if certain > allowance {
            FindingKind::ClockOff { off, ahead: difference > 0, allowance }
        } else {
            FindingKind::ClockAgrees { off }
        })
    }
}

fn judge_speed(examination: &Examination, criteria: Criteria) -> Option<FindingKind> {
    let mut round_trips = examination.round_trips.clone();
    round_trips.sort_few();
    let median = *round_trips.get(round_trips.len() / 2)?;
    let timeout = criteria.node_timeout;
    Some(if median > timeout / SLOW_TIMEOUT_DIVISOR {
        FindingKind::Slow { median, timeout }
    } else {
        FindingKind::Prompt { median }
    })
}

#[cfg(test)]
mod tests;
