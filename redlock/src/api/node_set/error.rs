//! Errors of changing the node set.

use super::NodeSetChange;
use crate::api::builder::BuildError;
use crate::id::{LockName, Members, debug_as_message};
use crate::node::NodeError;
use crate::protocol::Refusal;
use crate::protocol::safety::membership::change::Role;

/// The node set was not changed, or not completely. Completed steps stay completed; they do not
/// block clients or endanger locks. Fix the problem, and repeat the call.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum NodeSetError {
    /// The configuration is wrong.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The quorum is configured larger than a majority.
    #[error(
        "the quorum is set to more than a majority; such a node set can be changed only while every client is stopped"
    )]
    NotMajority,
    /// The node to be added is already in the list, and the last change did not add it.
    #[error("{node} is already one of the nodes")]
    AlreadyIn {
        /// The node.
        node: String,
    },
    /// The node to be removed is not in the list, and the last change did not remove it.
    #[error("{node} is not one of the nodes; `redlock nodes status` lists them")]
    NotIn {
        /// The node.
        node: String,
    },
    /// The node to be removed is the only one.
    #[error("{node} is the only node; add another one first (`redlock nodes add`), and then remove it")]
    OnlyNode {
        /// The node.
        node: String,
    },
    /// A node does not keep a marker, so it cannot refuse clients of another set.
    #[error("{node} has no restart guard; stop all clients to change the node set")]
    Unguarded {
        /// The node.
        node: String,
    },
    /// The node to be added belongs to another fleet.
    #[error(
        "{node} is in use as a node of another set (fleet {fleet:016x}); use another server, or flush this \
         one if that set is retired"
    )]
    InUse {
        /// The node.
        node: String,
        /// The fleet that the node belongs to.
        fleet: u64,
    },
    /// `maxExpiration` differs from the value that the clients use.
    #[error(
        "the clients use maxExpiration = {theirs:?}, and this configuration has {ours:?}; use their value, \
         and keep expiration at or below it"
    )]
    MaxTtl {
        /// The value that the clients use.
        theirs: std::time::Duration,
        /// The value in this configuration.
        ours: std::time::Duration,
    },
    /// No node has a marker, so no client has used these nodes yet, or they have all lost their
    /// data.
    #[error(
        "no client has used these nodes yet, or they have restarted empty; stop all clients first, whichever list they \
         have, and then change the list of nodes in the configuration"
    )]
    Unused,
    /// The nodes belong to a node set that is neither the old nor the new set of this change.
    #[error(
        "the nodes have node set {found}, but this change goes from set {from} to set {to}; give the list \
             of nodes and the number (nodeSet) that clients have now"
    )]
    OtherSet {
        /// The number of the set in force.
        found: u64,
        /// The number of the set before this change.
        from: u64,
        /// The number of the set after this change.
        to: u64,
    },
    /// The previous change was not finished.
    #[error("the change to node set {number} has not been finished; finish that first")]
    Unfinished {
        /// The number of the set that the previous change leads to.
        number: u64,
    },
    /// The new set is not open to its clients yet, so the clients of the old set cannot be shut
    /// out.
    #[error("the new node set is not open, or too many of its nodes have lost that state; open it first")]
    NotOpen,
    /// Nodes that are unreachable or refuse writes would continue to serve clients of the old set.
    #[error(
        "every node of node set {number} must be told to refuse that set's clients, but {} cannot be \
         reached or refuses writes: start or correct each and try again, or shut it down and declare it \
         permanently gone (--gone HOST:PORT)", nodes.join(", ")
    )]
    StillServing {
        /// The nodes.
        nodes: Vec<String>,
        /// The number of the old set.
        number: u64,
    },
    /// A lock outlasts `maxExpiration`, and only some nodes of the new set have it. A further
    /// change could free it early.
    #[error(
        "the lock {name} keeps others out for another {} s, but too few nodes of the new set have it, because its \
         holder has stopped renewing it; clients of the new set keep working. Repeat this step when that time is \
         over. If its work has stopped, you can free it with `redlock revoke --force`, using the list of the new set",
        remaining.as_secs() + 1
    )]
    #[non_exhaustive]
    LongLock {
        /// The name of the lock.
        name: LockName,
        /// How long it still keeps others out.
        remaining: std::time::Duration,
    },
    /// Too few nodes can be reached.
    #[error("too few nodes are ready for this step ({found} ready, {needed} needed): {}", list(nodes))]
    TooFew {
        /// How many are needed.
        needed: usize,
        /// How many are usable.
        found: usize,
        /// The nodes that failed, each with its reason.
        nodes: Vec<NodeError>,
    },
    /// Another change has been planned, but has not opened any node yet.
    #[error(
        "another change has already planned node set {number}{}; repeat that change, or delete its plan \
         with --abandon",
        in_parentheses(nodes)
    )]
    OtherPlan {
        /// The number of the planned set.
        number: u64,
        /// Its addresses.
        nodes: Vec<String>,
    },
    /// Another change has opened a set with this number.
    #[error(
        "another change has opened node set {number}{}; finish that change if it is still open, then start \
         this one from the resulting node list",
        in_parentheses(nodes)
    )]
    OtherChange {
        /// The number of that set.
        number: u64,
        /// The known addresses of its members. Empty if the nodes have not stored them.
        nodes: Vec<String>,
    },
    /// The given list of nodes does not match the list that the nodes have stored for the set
    /// before this change.
    #[error(
        "this change does not start from node set {number}{}; check the addresses, and give the list of nodes that \
         the clients had before the change",
        in_parentheses(nodes)
    )]
    OtherList {
        /// The number of the set before this change.
        number: u64,
        /// The known addresses of its members. Empty if the nodes have not stored them.
        nodes: Vec<String>,
    },
    /// Two addresses lead to one server.
    #[error(
        "{second} is the same server as {first}; refer to a member by its address in the node list, and \
         only add servers that are not members yet"
    )]
    SameServer {
        /// One address.
        first: String,
        /// The other address.
        second: String,
    },
    /// The change cannot be abandoned, because clients may already be using the new list.
    #[error(
        "node set {number} is open, so clients may use it; finish that change, then undo it with another change"
    )]
    AlreadyOpen {
        /// The number of the new set.
        number: u64,
    },
}

debug_as_message!(NodeSetError);

impl NodeSetChange {
    /// Converts a refusal into an error. `nodes` contains the node failures that occurred before
    /// the refusal.
    pub(super) fn error(&self, refusal: Refusal, nodes: Vec<NodeError>) -> NodeSetError {
        use NodeSetError as Error;

        let address = |node: usize| self.nodes()[node].address().to_owned();
        let plan = &self.change.plan;
        let (changed, role) = plan.changed;
        let node = address(changed);
        let number = plan.number();
        let from = number.saturating_sub(1);

        match refusal {
            Refusal::Unguarded(node) => Error::Unguarded { node: address(node) },
            Refusal::MaxTtl(theirs) => Error::MaxTtl { theirs, ours: plan.new.wanted.max_ttl },
            Refusal::NoFleet if nodes.is_empty() => Error::Unused,
            Refusal::NoFleet => Error::TooFew { needed: 1, found: 0, nodes },
            Refusal::SameServer(one, other) => {
                Error::SameServer { first: address(one), second: address(other) }
            }
            Refusal::InUse(fleet) => Error::InUse { node, fleet },
            Refusal::OtherSet(found) => Error::OtherSet { found, from, to: number },
            Refusal::NotOpen => Error::NotOpen,
            Refusal::AlreadyOpen => Error::AlreadyOpen { number },
            Refusal::StillServing(away) => {
                Error::StillServing { nodes: away.into_iter().map(address).collect(), number: from }
            }
            Refusal::LongKey { name, remaining } => Error::LongLock { name, remaining },
            Refusal::TooFew { needed, found } => Error::TooFew { needed, found, nodes },
            Refusal::OtherPlan(list) => Error::OtherPlan { number, nodes: list.addresses() },
            Refusal::OtherChange(set) => Error::OtherChange { number, nodes: addresses(set) },
            Refusal::OtherList(set) => Error::OtherList { number: from, nodes: addresses(set) },
            Refusal::Unfinished => Error::Unfinished { number: from },
            Refusal::Mistyped if role == Role::Joins => Error::AlreadyIn { node },
            Refusal::Mistyped => Error::NotIn { node },
        }
    }
}

/// The addresses of a set's members. Empty if the nodes have not stored them.
fn addresses(set: Option<Members>) -> Vec<String> {
    set.map(|set| set.addresses()).unwrap_or_default()
}

fn in_parentheses(addresses: &[String]) -> String {
    if addresses.is_empty() { String::new() } else { format!(" ({})", addresses.join(", ")) }
}

fn list(nodes: &[NodeError]) -> String {
    match nodes {
        [] => "the others have lost their data, or are in quarantine until a client of their set admits them (`redlock wait`)"
            .to_owned(),
        nodes => {
            let errors: Vec<_> = nodes.iter().map(ToString::to_string).collect();
            format!("{}; bring each back, if necessary as an empty server at its address", errors.join("; "))
        }
    }
}
