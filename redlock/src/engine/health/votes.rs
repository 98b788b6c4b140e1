//! Validates each grant against what is known of its node's marker and clock.

use std::sync::Arc;

use super::{NodeHealth, Shift};
use crate::id::Instant;
use crate::node::{ClockReading, NodeError, NodeErrorKind, RefusalReason, Reply};
use crate::protocol::{Clocks, Trust, restart};

/// The reference for the clock of a node.
const MEDIAN: &str = "the median of the nodes' clocks";

impl NodeHealth {
    /// Returns an error if a grant of this node must not count, because the node cannot be trusted. Problems
    /// also wake the background task.
    pub(crate) fn validate_vote(
        &self,
        node: usize,
        address: &Arc<str>,
        reading: Option<ClockReading>,
        now: Instant,
        reply: &Result<Reply, NodeError>,
    ) -> Option<NodeError> {
        let is_fenced = match reply {
            Ok(Reply::Granted(grant)) => {
                // Use the marker that came with the grant. The known marker may be older or newer.
                let has_epochs = self.protections.node_set_epoch();
                let mismatch_except_fleet = grant
                    .charter
                    .and_then(|theirs| restart::mismatch_except_fleet(&theirs, &self.wanted, has_epochs));
                if let Some(mismatch) = mismatch_except_fleet {
                    self.wake.notify_one();
                    let detail = mismatch.to_string();
                    return Some(NodeError::with_unknown_effect(address, NodeErrorKind::Foreign, detail));
                }
                grant.counter.is_some()
            }
            Ok(Reply::Refused(refusal)) => {
                if refusal.reason == RefusalReason::Quarantined {
                    self.wake.notify_one();
                }
                return None;
            }
            Err(error) => {
                if error.kind == NodeErrorKind::NotReady {
                    self.wake.notify_one();
                }
                return None;
            }
        };
        let mut state = self.state();
        if let Some(mismatch) = state.nodes.get(node).and_then(|known| known.mismatch) {
            return Some(NodeError::with_unknown_effect(
                address,
                NodeErrorKind::Foreign,
                mismatch.to_string(),
            ));
        }
        if !self.is_watched(node) {
            return None;
        }
        if let Some(reading) = reading {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }
        let trust = state.clocks.trust(node, now);
        let clock_too_far = if is_fenced { self.clock_too_far(&state.clocks, node, now) } else { None };
        drop(state);
        let detail = match trust {
            Trust::Trusted => match clock_too_far {
                None => return None,
                Some(by) => format!(
                    "its clock is {}, which is more than maxExpiration; its vote does not count with fencing tokens: \
                     synchronise the clocks",
                    Shift(by).relative_to(MEDIAN)
                ),
            },
            Trust::Moved(moved) => {
                self.wake.notify_one();
                format!(
                    "its clock has moved and is {}; its vote does not count",
                    Shift(moved.by).relative_to("what it was")
                )
            }
            Trust::Unwatched(distance) => {
                let window = self.quarantine;
                let why = match distance {
                    Some(distance) => format!("is {}", Shift(distance).relative_to(MEDIAN)),
                    None => "cannot be compared with those of a quorum of nodes yet".to_owned(),
                };
                format!("its clock {why}; its vote counts once the clock was watched for {window:.1?}")
            }
        };
        Some(NodeError::with_unknown_effect(address, NodeErrorKind::Clock, detail))
    }

    /// How far the clock of a node is from the others, if that is too far for fencing tokens.
    pub(crate) fn clock_too_far(&self, clocks: &Clocks, node: usize, now: Instant) -> Option<i64> {
        clocks.distance_if_above(node, now, self.wanted.max_ttl).filter(|_| self.protections.near_clocks())
    }
}
