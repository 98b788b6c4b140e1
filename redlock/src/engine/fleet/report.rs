//! The reply of each node in a round, for errors and events.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::dispatch::is_skipped;
use crate::engine::fleet::readiness::{FleetSnapshot, Obstacle, ObstacleKind, Readiness};
use crate::node::{NodeError, NodeErrorKind, Refusal, RefusalReason, Reply};
use crate::protocol::Quorum;

/// The reply of one node in a round.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeReport {
    /// The node's address, without credentials.
    pub node: Arc<str>,
    /// Its vote.
    pub vote: NodeVote,
    /// The quorum of the round.
    pub(crate) quorum: Quorum,
    /// The details of the node's quarantine, if that is why it refused.
    pub(crate) quarantine: Option<ObstacleKind>,
    /// The state of all nodes, if a quarantine is involved.
    pub(crate) snapshot: Option<Arc<FleetSnapshot>>,
    /// Whether the request was a release.
    pub(crate) is_release: bool,
    /// The time until the lock is free on this node, if an inspection after the round has shown it.
    pub(crate) free_in: Option<Duration>,
}

/// The vote of a node, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeVote {
    /// The node granted the request.
    Granted,
    /// The node refused the request.
    Refused(Refusal),
    /// The node failed, or did not reply in time.
    Failed(NodeError),
    /// The round was decided before the node replied.
    Pending,
}

impl NodeVote {
    pub(crate) fn is_quarantined(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.reason == RefusalReason::Quarantined)
    }

    /// Whether the node cannot serve yet, for example while its marker is being written or read.
    pub(crate) fn is_not_ready(&self) -> bool {
        matches!(self, Self::Failed(error) if error.kind == NodeErrorKind::NotReady)
    }

    #[inline]
    pub(crate) fn of(reply: Result<Reply, NodeError>) -> Self {
        match reply {
            Ok(Reply::Granted(_)) => Self::Granted,
            Ok(Reply::Refused(refusal)) => Self::Refused(refusal),
            Err(error) => Self::Failed(error),
        }
    }
}

impl fmt::Display for NodeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.vote {
            NodeVote::Granted if self.is_release => write!(f, "{}: released", self.node),
            // This includes nodes that were not sent a release because they never had the lock.
            NodeVote::Refused(_) if self.is_release => write!(f, "{}: did not have the lock", self.node),
            NodeVote::Granted => write!(f, "{}: granted", self.node),
            NodeVote::Refused(refusal) => self.write_refusal(f, refusal),
            // The error already contains the address of the node.
            NodeVote::Failed(error) => write!(f, "{error}"),
            NodeVote::Pending => write!(f, "{}: no reply yet", self.node),
        }
    }
}

/// The errors of some nodes, for a message.
pub(crate) fn in_one_line(errors: &[NodeError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// Formats the votes of all nodes.
pub(crate) struct Nodes<'a>(pub(crate) &'a [NodeReport]);

impl fmt::Display for Nodes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("other tasks of this process were always first in line");
        }
        for (index, node) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}{node}")?;
        }
        Ok(())
    }
}

impl NodeReport {
    /// Writes the reason of a refusal, and how long it lasts.
    fn write_refusal(&self, f: &mut fmt::Formatter<'_>, refusal: &Refusal) -> fmt::Result {
        if let Some(kind) = &self.quarantine {
            let obstacle = Obstacle { node: Arc::clone(&self.node), kind: kind.clone() };
            return fmt::Display::fmt(&obstacle, f);
        }

        write!(f, "{}: {}", self.node, refusal.reason)?;
        if refusal.reason == RefusalReason::Queued {
            // Omit the remaining time. It would be misleading, because waiters keep refreshing
            // their entries.
            return Ok(());
        }

        match refusal.remaining {
            Some(left) => write!(f, " for another {left:.1?}"),
            None => Ok(()),
        }
    }

    /// Whether the node's vote is missing only because of timing: no reply has arrived, the request
    /// reached the node after its deadline, or flow control skipped the request.
    pub(crate) fn is_silent(&self) -> bool {
        match &self.vote {
            NodeVote::Failed(error) => error.kind == NodeErrorKind::Timeout || is_skipped(error),
            NodeVote::Refused(refusal) => refusal.reason == RefusalReason::Stale,
            NodeVote::Granted => false,
            NodeVote::Pending => true,
        }
    }

    /// The problem that keeps this node from granting, such as an error or a quarantine. Contention
    /// for the lock does not count as one.
    fn obstacle(&self) -> Option<Obstacle> {
        let refusal = match &self.vote {
            NodeVote::Failed(error) => return Some(Obstacle::failed(error)),
            NodeVote::Refused(refusal) => refusal,
            NodeVote::Granted | NodeVote::Pending => return None,
        };

        let kind = match refusal.reason {
            RefusalReason::Quarantined => self.quarantine.clone().unwrap_or(ObstacleKind::Quarantined {
                left: refusal.remaining.unwrap_or_default(),
                alone: None,
            }),
            // The request has reached the node after its deadline.
            RefusalReason::Stale => {
                let why = refusal.reason.to_string();
                ObstacleKind::Failed(NodeError::not_applied(&self.node, NodeErrorKind::Timeout, why))
            }
            // The other refusals concern one lock, not the node.
            _ => return None,
        };
        Some(Obstacle { node: Arc::clone(&self.node), kind })
    }
}

/// The nodes that prevented the success of a round; `None` if the nodes were not the cause.
pub(crate) fn readiness_of(reports: &[NodeReport]) -> Option<Readiness> {
    // All reports of a round have the same quorum and snapshot.
    let first = reports.first()?;
    let obstacles = reports.iter().filter_map(NodeReport::obstacle);
    let mut readiness = Readiness::new(first.quorum, obstacles).with_snapshot(first.snapshot.clone());
    if readiness.is_ready() {
        return None;
    }

    let pending = reports.iter().filter(|report| report.vote == NodeVote::Pending);
    readiness.pending = pending.map(|report| Arc::clone(&report.node)).collect();
    Some(readiness)
}

/// Whether a quorum would have been possible if the silent nodes had replied in time.
pub(crate) fn had_no_time(reports: &[NodeReport]) -> bool {
    let others: Vec<NodeReport> = reports.iter().filter(|node| !node.is_silent()).cloned().collect();
    readiness_of(&others).is_none()
}

#[test]
fn a_node_that_has_not_replied_does_not_count_as_granting() {
    let quarantined = NodeVote::Refused(Refusal::new(RefusalReason::Quarantined, None));
    let quorum = Quorum::majority(3).unwrap();
    let reports =
        [("a", quarantined.clone()), ("b", quarantined), ("c", NodeVote::Pending)].map(|(node, vote)| {
            NodeReport {
                node: node.into(),
                vote,
                quorum,
                quarantine: None,
                snapshot: None,
                is_release: false,
                free_in: None,
            }
        });

    let readiness = readiness_of(&reports).unwrap();
    assert_eq!((readiness.granting(), readiness.pending.len()), (0, 1));
    assert!(
        readiness.to_string().starts_with("2 of 3 nodes are needed, 2 cannot grant: a and b "),
        "{readiness}"
    );
}
