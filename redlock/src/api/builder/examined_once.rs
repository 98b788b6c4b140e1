//! Wraps a node, so that several checks share one probe and one examination.

use std::future::ready;
use std::sync::Arc;

use tokio::sync::OnceCell;

use crate::node::wrapper::NodeWrapper;
use crate::node::{Examination, Identity, Node, NodeError, NodeFuture};

/// A node that repeats its replies. It is only for reports: a client that votes needs fresh probes.
#[derive(Debug)]
pub(super) struct ExaminedOnce {
    node: Arc<dyn Node>,
    identity: Result<Identity, NodeError>,
    examination: OnceCell<Result<Examination, NodeError>>,
}

impl ExaminedOnce {
    /// Wraps nodes whose probes have returned these `identities`.
    pub(super) fn wrap_all(
        nodes: &[Arc<dyn Node>],
        identities: &[Result<Identity, NodeError>],
    ) -> Vec<Arc<dyn Node>> {
        let mut wrapped: Vec<Arc<dyn Node>> = Vec::with_capacity(nodes.len());
        for (node, identity) in nodes.iter().cloned().zip(identities.iter().cloned()) {
            wrapped.push(Arc::new(Self { node, identity, examination: OnceCell::new() }));
        }
        wrapped
    }
}

impl NodeWrapper for ExaminedOnce {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(ready(self.identity.clone()))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(
            async move { self.examination.get_or_init(|| Arc::clone(&self.node).examine()).await.clone() },
        )
    }
}
