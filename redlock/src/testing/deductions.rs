//! Lets the simulation play a node behind Sentinel, which shortens the validity of its grants.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::LocksBuilder;
use crate::env::Env;
use crate::id::{Instant, OwnerToken, Ttl, nanos};
use crate::node::wrapper::NodeWrapper;
use crate::node::{Abilities, Node, NodeRequest, Reply, ReplyTo};

/// A grant of an acquire or an extension, before its deduction.
#[derive(Debug, Clone, Copy)]
pub struct PendingGrant {
    /// The owner that gets the grant.
    pub owner: OwnerToken,
    /// The time of the request plus its TTL, by the client's clock.
    pub until: Instant,
    /// The greatest deduction that the request still accepts.
    pub leeway: Duration,
}

/// Adds `node`, and lets `deduct` choose the deduction of each grant. `env` is that of the client.
pub fn add_node(
    builder: LocksBuilder,
    node: Arc<dyn Node>,
    env: Arc<dyn Env>,
    deduct: impl Fn(PendingGrant) -> Duration + Send + Sync + 'static,
) -> LocksBuilder {
    builder.unwrapped_node(Arc::new(DeductingNode { node, env, deduct: Box::new(deduct) }))
}

struct DeductingNode {
    node: Arc<dyn Node>,
    env: Arc<dyn Env>,
    deduct: Box<dyn Fn(PendingGrant) -> Duration + Send + Sync>,
}

impl DeductingNode {
    fn with_deduction(
        self: Arc<Self>,
        owner: OwnerToken,
        ttl: Ttl,
        leeway: Duration,
        callback: ReplyTo<Reply>,
    ) -> ReplyTo<Reply> {
        let sent = self.env.now();
        Box::new(move |mut reply| {
            if let Ok(Reply::Granted(grant)) = &mut reply {
                let leeway = leeway.saturating_sub(self.env.now().saturating_since(sent));
                let until = sent.saturating_add(ttl.get());
                grant.deduction = nanos((self.deduct)(PendingGrant { owner, until, leeway }));
            }
            callback(reply);
        })
    }
}

impl NodeWrapper for DeductingNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn abilities(&self) -> Abilities {
        Abilities { awaits_replicas: true, ..self.node.abilities() }
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        let node = Arc::clone(&self.node);
        let request = match request {
            NodeRequest::Acquire(request, to) => {
                let to = self.with_deduction(request.owner, request.ttl, request.leeway, to);
                NodeRequest::Acquire(request, to)
            }
            NodeRequest::Extend(request, to) => {
                let to = self.with_deduction(request.owner, request.ttl, request.leeway, to);
                NodeRequest::Extend(request, to)
            }
            other => other,
        };
        node.submit(request, give_up_at)
    }
}

impl fmt::Debug for DeductingNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeductingNode").field("node", &self.node).finish_non_exhaustive()
    }
}
