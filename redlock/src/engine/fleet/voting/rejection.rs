//! Formats the reason why a reply does not count.

use std::fmt;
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

impl fmt::Display for ConfigMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::MaxTtl { theirs, ours } => write!(
                f,
                "its clients use maxExpiration = {theirs:?}, but this one uses {ours:?}. \
                 All clients of a node must agree on it: set {theirs:?} \
                 here (maxExpiration, max_ttl, --max-ttl or REDLOCK_MAX_EXPIRATION) and keep expiration \
                 (ttl, --ttl) at or below that, or give all clients {ours:?} and, with all of them stopped, \
                 run `redlock init --max-ttl={ours:?}` (in Rust: `.init()`, once)"
            ),
            Self::Size { theirs, their_quorum, ours, our_quorum } if theirs == ours => write!(
                f,
                "its clients use a quorum of {their_quorum} of the {theirs} nodes, but this one uses {our_quorum}. \
                 All clients of a node must agree on it: set quorum = {their_quorum} in this client's configuration \
                 file (in Rust: `.quorum({their_quorum})`). To change the quorum of all clients instead, stop them \
                 and run `redlock init` with the new value"
            ),
            // `init` would take this server away from the other program without a word.
            Self::Size { theirs, their_quorum, ours: 1, .. } => write!(
                f,
                "it belongs to a set of {theirs} nodes with a quorum of {their_quorum}, and this client has 1 with a \
                 quorum of 1; all clients must name the same nodes. If another program uses that set, use its list. \
                 Only if the two share no lock name does restartGuard = false work too. To move all clients to this \
                 one node, stop them and run `redlock init` (in Rust: `.init()`, once)"
            ),
            Self::Size { theirs, their_quorum, ours, our_quorum } => write!(
                f,
                "it belongs to a set of {theirs} {} with a quorum of {their_quorum}, and this client has {ours} \
                 with a quorum of {our_quorum}; all clients must name the same nodes. To change the list, stop all \
                 clients and run `redlock init` with the new one (in Rust: `.init()`, once); \
                 while clients run, use `redlock nodes add` or \
                 `redlock nodes remove`",
                if theirs == 1 { "node" } else { "nodes" }
            ),
            Self::OtherFleet { theirs, ours } => write!(
                f,
                "it belongs to a different set of nodes from the others (fleet {theirs:016x} instead of \
                 {ours:016x}); check the list of nodes, and if it is right, stop all clients and run \
                 `redlock init` (in Rust: `.init()`, once)"
            ),
            Self::LaterNodeSet { theirs, ours } => write!(
                f,
                "it belongs to node set {theirs}, and this client is configured with node set {ours}, which has been replaced; \
                 restart it with the list of nodes of set {theirs} and nodeSet = {theirs} (--node-set)"
            ),
            Self::EarlierNodeSet { theirs, ours } => write!(
                f,
                "it still belongs to node set {theirs}, and this client has node set {ours}; `redlock nodes` moves the nodes to \
                 the new set: run it, or run it again if this node was unreachable then. If the change has removed this node, \
                 correct the list"
            ),
            Self::SecondFleet { fleet, theirs } => write!(
                f,
                "it serves a second fleet ({fleet:016x}, node set {theirs}), where a forgotten client with an earlier \
                 list may hold the same locks; stop that client, and then flush this server"
            ),
            Self::JoinedOtherFleet { fleet } => write!(
                f,
                "it has joined another fleet ({fleet:016x}), so it does not vote; wait if all servers are being replaced. \
                 Otherwise, if the other nodes are healthy and this address is right, \
                 stop the clients that use it with another list, and empty this one server"
            ),
            Self::DividedFleet => write!(
                f,
                "the nodes of this list are in different fleets, because a majority lost its data while the \
                 others were cut off; it can vote again after a quarantine, which starts once a client sees \
                 that this node's fleet has no quorum. Make all nodes reachable, and start an empty server \
                 for any that is lost"
            ),
            Self::NotInRoster { ours } => write!(
                f,
                "it is not a member of node set {ours}, so it does not vote. If that set was created with the wrong \
                 list of nodes, stop all clients and run `redlock init` with the right one (in Rust: `.init()`, \
                 once). If the list was edited later, go back to the list of that set, and use \
                 `redlock nodes replace OLD NEW` to change an address"
            ),
            Self::ReturnedServer => write!(
                f,
                "its address leads to an earlier server again, which is missing the locks granted in the \
                 meantime; it can vote after a quarantine"
            ),
        }
    }
}
