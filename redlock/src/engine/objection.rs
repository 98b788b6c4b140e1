//! Words the reason why a reply does not count.

use std::sync::Arc;

use crate::engine::health::{NodeHealth, Shift};
use crate::node::{Effect, Node, NodeError, NodeErrorKind};
use crate::protocol::safety::admit::{Objection, Purpose};
use crate::protocol::safety::restart::ConfigMismatch;

/// The reference for the clock of a node.
const MEDIAN: &str = "the median of the nodes' clocks";

/// The error that stands for the reply of `node`.
#[cold]
pub(crate) fn error(
    objection: Objection,
    purpose: Purpose,
    node: usize,
    nodes: &[Arc<dyn Node>],
    health: Option<&NodeHealth>,
) -> NodeError {
    let clock = |state: String, for_votes: &str| {
        let result = if purpose == Purpose::Vote {
            for_votes
        } else {
            "it may have expired locks that are still held"
        };
        (NodeErrorKind::Clock, format!("its clock {state}; {result}"))
    };
    let (kind, detail) = match objection {
        Objection::Foreign(mismatch) => (kind_of(mismatch), mismatch.to_string()),
        Objection::SameServer(first) => (NodeErrorKind::Foreign, same_server(nodes[first].address())),
        Objection::ServerChanged => {
            (NodeErrorKind::NotReady, "it was restarted, flushed or replaced during the request".to_owned())
        }
        Objection::ClockMoved(by) => clock(
            format!("has moved and is {}", Shift(by).relative_to("what it was")),
            "its vote does not count",
        ),
        Objection::ClockUnwatched(distance) => {
            let window = health.map(|health| health.quarantine).unwrap_or_default();
            let state = match distance {
                Some(distance) => format!("is {}", Shift(distance).relative_to(MEDIAN)),
                None => "cannot be compared with those of a quorum of nodes yet".to_owned(),
            };
            clock(state, &format!("its vote counts once the clock was watched for {window:.1?}"))
        }
        Objection::ClockTooFar(by) => clock(
            format!("is {}, which is more than maxExpiration", Shift(by).relative_to(MEDIAN)),
            "its vote does not count with fencing tokens: synchronise the clocks",
        ),
        Objection::Unchecked => {
            (NodeErrorKind::NotReady, "its vote counts once it has passed the preflight checks".to_owned())
        }
        Objection::Forgetful => (
            NodeErrorKind::NotReady,
            "new, restarted or flushed, so it may have lost locks that are still held".to_owned(),
        ),
    };
    let effect = if purpose == Purpose::Query { Effect::None } else { Effect::Unknown };
    NodeError::new(&nodes[node].address().into(), kind, effect, detail)
}

/// A returned server only needs a quarantine, so its error is transient.
pub(crate) fn kind_of(mismatch: ConfigMismatch) -> NodeErrorKind {
    if mismatch == ConfigMismatch::Returned { NodeErrorKind::NotReady } else { NodeErrorKind::Foreign }
}

/// The detail for an address that leads to the server of `first`.
pub(crate) fn same_server(first: &str) -> String {
    format!("it is the same server as {first}, which counts only once; give every node a server of its own")
}
