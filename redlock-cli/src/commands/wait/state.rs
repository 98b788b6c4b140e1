//! The result of one check: for each node, whether it can grant, and why not.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::{MemoryStatus, Node, NodeErrorKind, Stage};
use redlock::preflight::{Finding, Report, RestartEffect, Severity};
use redlock::{Obstacle, ObstacleKind, Readiness};

use crate::commands::doctor::codes;
use crate::hints;

pub(super) struct FleetState {
    pub(super) nodes: Vec<NodeState>,
    /// Why the nodes cannot all grant until somebody changes a setting.
    pub(super) refusal: Option<String>,
    /// The finding that two nodes are one server. It passes if a host name is stale.
    pub(super) same_server: Option<String>,
    /// The keys of the configuration file that the nodes' errors advise.
    pub(super) advised_keys: Vec<&'static str>,
    /// Risks of a restart that waiting does not remove.
    pub(super) warnings: Vec<String>,
}

pub(super) struct NodeState {
    pub(super) address: Arc<str>,
    pub(super) phase: Phase,
    pub(super) quarantined_for: Option<Duration>,
    /// The reason why it is not ready, as a sentence that begins with its address.
    pub(super) why: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The node can grant.
    Ready,
    /// The node does not reply.
    Unreached,
    /// The node replies, but refuses this client or its writes, or its vote does not count.
    Unusable,
    /// The node is loading, or its marker is being read again.
    Starting,
    /// The node has no marker, so its quarantine has not begun.
    New,
    /// The node grants nothing until the locks that it may have lost have expired.
    Quarantined,
    /// The node grants, but the others cannot rely on its fencing counters yet.
    Provisional,
    /// The ensemble grants, but one of its members does not serve.
    Degraded,
}

impl Phase {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Unreached => "unreached",
            Self::Unusable => "unusable",
            Self::Starting => "starting",
            Self::New => "new",
            Self::Quarantined => "quarantined",
            Self::Provisional => "provisional",
            Self::Degraded => "degraded",
        }
    }
}

impl FleetState {
    pub(super) fn new(nodes: &[Arc<dyn Node>], report: &Report) -> Self {
        let readiness = report.readiness();
        let is_changing = nodes.iter().any(|node| is_in_change(node.memory_status()));

        let mut warnings = Vec::new();
        if is_changing {
            warnings.push("a node set change is in progress (`redlock nodes status`); only the listed nodes are checked");
        }
        if report.restart_costs().iter().any(|cost| cost.effect == RestartEffect::LostLocks) {
            warnings.push(
                "without a restart guard, a restarted node grants locks immediately, even those \
                that are still held (`redlock doctor`)",
            );
        }

        let refusal = if readiness.needs_people() {
            Some(readiness.to_string())
        } else {
            nodes.iter().find_map(|node| wrong_setting(report, node.address())).map(Finding::to_string)
        };

        let advised_keys = hints::advised_keys(report);
        let same_server = report.findings().iter().find(|found| found.code() == codes::SAME_SERVER);
        Self {
            same_server: same_server.map(Finding::to_string),
            nodes: nodes
                .iter()
                .map(|node| NodeState::new(node.as_ref(), report, &readiness, is_changing))
                .collect(),
            refusal: refusal.map(|refusal| hints::append(refusal, advised_keys.clone())),
            advised_keys,
            warnings: warnings.into_iter().map(str::to_owned).collect(),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.refusal.is_none() && self.nodes.iter().all(NodeState::is_ready)
    }

    /// The share of nodes that are ready, such as `2 of 3`.
    pub(super) fn count(&self) -> String {
        format!("{} of {}", self.nodes.iter().filter(|node| node.is_ready()).count(), self.nodes.len())
    }
}

impl NodeState {
    fn new(node: &dyn Node, report: &Report, readiness: &Readiness, is_changing: bool) -> Self {
        let address: Arc<str> = node.address().into();
        let obstacle = readiness.obstacles.iter().find(|obstacle| obstacle.node == address);
        let quarantined_for = obstacle.and_then(|obstacle| match obstacle.kind {
            ObstacleKind::Quarantined { left, .. } => Some(left),
            _ => None,
        });

        match problem(node, report, obstacle, is_changing) {
            Some((phase, why)) => Self { address, phase, quarantined_for, why: Some(why) },
            None => Self { address, phase: Phase::Ready, quarantined_for, why: None },
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }
}

/// The error of a node that replies, but cannot grant until somebody changes a setting.
fn wrong_setting<'a>(report: &'a Report, address: &str) -> Option<&'a Finding> {
    report.of(Severity::Error).find(|found| found.node.as_deref() == Some(address) && is_about_setting(found))
}

/// Whether an error shows an unsafe setting, a missing permission, or a server of the wrong kind.
fn is_about_setting(finding: &Finding) -> bool {
    let Some(error) = finding.error() else { return true };

    finding.code() == codes::NOT_PERMITTED
        || matches!(error.kind, NodeErrorKind::Unsupported | NodeErrorKind::Protocol)
}

/// Whether the node takes part in an unfinished change of the node set.
fn is_in_change(status: MemoryStatus) -> bool {
    matches!(status, MemoryStatus::Marked(marker) if marker.node_set.stage != Stage::Settled)
}

/// The phase of a node that is not ready, and the reason.
fn problem(
    node: &dyn Node,
    report: &Report,
    obstacle: Option<&Obstacle>,
    is_changing: bool,
) -> Option<(Phase, String)> {
    let address = node.address();
    if let Some(finding) = wrong_setting(report, address) {
        return Some((Phase::Unusable, finding.to_string()));
    }
    if let Some(obstacle) = obstacle {
        return Some(describe(obstacle));
    }
    if let Some(error) = report.absent_members().iter().find(|error| &*error.node == address) {
        return Some((Phase::Degraded, format!("{address}: {}", error.detail)));
    }

    match node.memory_status() {
        // During a node change, a counter floor stays provisional until the change ends.
        MemoryStatus::Marked(marker) if marker.provisional && !is_changing => Some((
            Phase::Provisional,
            format!("{address} is waiting for more nodes to confirm its fencing counters"),
        )),
        MemoryStatus::Marked(marker) if marker.floor.is_some() => None,
        MemoryStatus::Unguarded => None,
        _ => Some((Phase::Starting, format!("{address} has changed during the check"))),
    }
}

fn describe(obstacle: &Obstacle) -> (Phase, String) {
    let phase = match &obstacle.kind {
        ObstacleKind::Failed(error) => match error.kind {
            NodeErrorKind::Unreachable | NodeErrorKind::Timeout | NodeErrorKind::Disconnected => {
                Phase::Unreached
            }
            NodeErrorKind::NotReady => Phase::Starting,
            _ => Phase::Unusable,
        },
        ObstacleKind::Quarantined { left: Duration::ZERO, .. } => {
            let why = "is at the end of its quarantine, and will be admitted once enough other nodes reply and \
                 its clock is trusted";
            return (Phase::Quarantined, format!("{} {why}", obstacle.node));
        }
        ObstacleKind::Quarantined { .. } => Phase::Quarantined,
        ObstacleKind::Unmarked { .. } => {
            return (
                Phase::New,
                format!("{} is new or has lost its data, and its quarantine has not begun", obstacle.node),
            );
        }
        _ => Phase::Unusable,
    };
    (phase, obstacle.to_string())
}
