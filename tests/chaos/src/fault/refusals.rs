//! Observes whether the nodes themselves keep refusing a lock. An overloaded machine cannot explain
//! that.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock::Instant;
use redlock_testkit::network::{Network, Stage};

use super::classify::{Outcome, is_conditional_write, outcome};
use super::locked;

/// The replies of each node to `SET NX` and its relatives. The replies of scripts have no fixed
/// meaning.
pub(crate) struct Refusals(Arc<Mutex<Vec<Node>>>);

#[derive(Clone, Copy)]
enum Node {
    Unused,
    /// The node has refused every attempt for this long.
    Refusing(Duration),
    Granted,
}

impl Refusals {
    pub(crate) fn observe(network: &Network) -> Self {
        let nodes = Arc::new(Mutex::new(vec![Node::Unused; network.nodes()]));
        let started = Instant::now();
        let observed = Arc::clone(&nodes);

        network.observe(move |message| {
            if message.stage != Stage::Received || !is_conditional_write(&message.command) {
                return None;
            }

            let reply = message.reply.as_ref()?;
            let node = &mut locked(&observed)[message.node];
            *node = match (*node, outcome(reply)) {
                (Node::Granted, _) | (_, Outcome::Positive) => Node::Granted,
                (_, Outcome::Nothing) => Node::Refusing(message.at.saturating_since(started)),
                (unchanged, _) => unchanged,
            };
            None
        });

        Self(nodes)
    }

    /// Whether so many nodes have refused for longer than `time` that the others are no majority.
    pub(crate) fn prevent_quorum(&self, time: Duration) -> bool {
        let nodes = locked(&self.0);
        let refusing = nodes.iter().filter(|node| matches!(node, Node::Refusing(since) if *since > time));
        2 * refusing.count() >= nodes.len().max(1)
    }
}
