//! Explains why a node's marker does not fit this client's settings, and what to do about it.

use std::fmt;

use crate::protocol::safety::restart::ConfigMismatch;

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
