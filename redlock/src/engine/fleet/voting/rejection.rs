//! Formats the reason why a reply does not count.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::fleet::voting::restart_guard::{RestartGuardState, Shift};
use crate::node::{Cause, Effect, Node, NodeError, NodeErrorKind};
use crate::protocol::safety::eviction::EvictionRisk;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::protocol::safety::validation::{Purpose, Rejection};

/// What a node's clock is compared with, as worded in messages.
const MEDIAN: &str = "the median of the nodes' clocks";

/// The error detail for a grant from a server process that has not passed the preflight checks yet.
const UNCHECKED: &str = "its vote counts once it has passed the preflight checks";
/// The error detail for a grant from a node whose current marker has not been probed yet.
const UNJUDGED: &str = "its marker is new to this client, and is being checked";
/// The error detail for a custom store that declares a settable clock, but does not report its
/// time.
const NO_CLOCK: &str = "it has not reported its time, so its vote does not count; return the store's time from \
    Node::clock, or set settable_clock to false in Node::abilities if nobody can set the clock that ends its TTLs";

/// Whether this error replaced a grant from a server that has not been vetted yet.
pub(crate) fn awaits_vetting(error: &NodeError) -> bool {
    error.cause == Cause::Unvetted
}

/// The error that replaces the rejected reply of `node`.
#[cold]
pub(crate) fn error(
    rejection: Rejection,
    purpose: Purpose,
    node: usize,
    nodes: &[Arc<dyn Node>],
    restart_guard: Option<&RestartGuardState>,
) -> NodeError {
    let window = restart_guard.map(|restart_guard| restart_guard.rules.quarantine).unwrap_or_default();
    let (kind, detail) = match rejection {
        Rejection::Foreign(mismatch) => (kind_of(mismatch), mismatch.to_string()),
        Rejection::SameServer(first) => (NodeErrorKind::Foreign, same_server(nodes[first].address())),
        Rejection::ServerChanged => {
            (NodeErrorKind::NotReady, "it was restarted, flushed or replaced during the request".to_owned())
        }
        Rejection::ClockMoved(by) => clock_problem(
            purpose,
            format!("has moved and is {}", Shift(by).relative_to("its expected time")),
            "its vote does not count",
        ),
        Rejection::ClockUnwatched(None) if nodes[node].clock().is_none() => {
            (NodeErrorKind::Clock, NO_CLOCK.to_owned())
        }
        Rejection::ClockUnwatched(None) => clock_problem(
            purpose,
            "cannot be compared with those of a quorum of nodes yet".to_owned(),
            &ignored_by_new_clients(window),
        ),
        Rejection::ClockUnwatched(Some(distance)) => {
            let state = format!("is {}", Shift(distance).relative_to(MEDIAN));
            let (kind, problem) = clock_problem(purpose, state, &ignored_by_new_clients(window));
            (kind, format!("{problem}: synchronise the clocks"))
        }
        Rejection::ClockSettling => clock_problem(
            purpose,
            "has recently jumped relative to this machine's".to_owned(),
            &format!(
                "its vote does not count for {window:.1?} after each jump: synchronise the clocks by letting NTP \
                 slew them"
            ),
        ),
        Rejection::ClockTooFar(by) => clock_problem(
            purpose,
            format!("is {}, which is more than maxExpiration", Shift(by).relative_to(MEDIAN)),
            "its vote does not count with fencing tokens: synchronise the clocks",
        ),
        Rejection::Unchecked => (NodeErrorKind::NotReady, UNCHECKED.to_owned()),
        Rejection::Eviction(EvictionRisk::Current) => {
            (NodeErrorKind::Unsupported, "it evicts keys, so it takes no new locks".to_owned())
        }
        Rejection::Eviction(EvictionRisk::Recent(wait)) => (
            NodeErrorKind::NotReady,
            format!(
                "it has stopped evicting keys, and takes new locks again in {}s, when any lock that it \
                 evicted has expired",
                wait.as_secs() + 1
            ),
        ),
        Rejection::Unjudged => (NodeErrorKind::NotReady, UNJUDGED.to_owned()),
        Rejection::MixedList(stray) => (
            NodeErrorKind::Foreign,
            format!(
                "it belongs to a different fleet from {}, so other clients may hold the same locks; correct \
                 the list of nodes",
                nodes[stray].address()
            ),
        ),
        Rejection::NewFleet(wait) => (
            NodeErrorKind::NotReady,
            format!(
                "its address now leads to a different fleet; its vote will count in {}s, when the locks of \
                 the old fleet have expired",
                wait.as_secs() + 1
            ),
        ),
        Rejection::LongerQuarantine(wait) => (
            NodeErrorKind::NotReady,
            format!(
                "new, restarted or flushed, and its quarantine was shorter than this client's expiration \
                 (ttl); its vote will count in {}s",
                wait.as_secs() + 1
            ),
        ),
        Rejection::LowToken => (
            NodeErrorKind::NotReady,
            "its fencing counters are being raised above the tokens of the old fleet".to_owned(),
        ),
        Rejection::Forgetful => (
            NodeErrorKind::NotReady,
            "new, restarted or flushed, so it may have lost locks that are still held".to_owned(),
        ),
    };

    // The node did run the request, so it may have stored something unless this was a query.
    let effect = if purpose == Purpose::Query { Effect::None } else { Effect::Unknown };
    let error = NodeError::new(&nodes[node].address().into(), kind, effect, detail);
    match rejection {
        Rejection::Unchecked | Rejection::Unjudged => error.with_cause(Cause::Unvetted),
        Rejection::Foreign(mismatch) => error.with_cause(cause_of(mismatch)),
        _ => error,
    }
}

/// Explains that new clients ignore the node's vote for `window`. The text does not promise that
/// this will end, because the wait starts over for every new client, such as each job or each check
/// of `redlock wait`.
fn ignored_by_new_clients(window: Duration) -> String {
    format!("as long as that lasts, every new client ignores its vote for {window:.1?}")
}

/// The error kind and detail for an untrusted clock. The detail has two parts: the clock's `state`,
/// and the consequence. `for_votes` is the consequence to print if the rejected reply is a vote.
fn clock_problem(purpose: Purpose, state: String, for_votes: &str) -> (NodeErrorKind, String) {
    let consequence =
        if purpose == Purpose::Vote { for_votes } else { "it may have expired locks that are still held" };
    (NodeErrorKind::Clock, format!("its clock {state}; {consequence}"))
}

/// The kind of error for a mismatch. One that ends by itself only makes the node "not ready".
pub(crate) fn kind_of(mismatch: ConfigMismatch) -> NodeErrorKind {
    if mismatch.is_transient() { NodeErrorKind::NotReady } else { NodeErrorKind::Foreign }
}

pub(crate) fn cause_of(mismatch: ConfigMismatch) -> Cause {
    match mismatch {
        ConfigMismatch::Size { theirs, ours, .. } if theirs == ours => Cause::OtherQuorum,
        _ => Cause::of_kind(kind_of(mismatch)),
    }
}

/// The error detail for a node that turns out to be the same server as the node at address `first`.
pub(crate) fn same_server(first: &str) -> String {
    format!(
        "it is the same server as {first}, which counts only once; give every node a server of its own. If one was \
         started on a copy of the other's data, run FLUSHALL on the copy"
    )
}
