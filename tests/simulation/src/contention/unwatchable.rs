//! Takes the notifications from a link.

use std::sync::Arc;

use redlock::LockName;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Blocker, Node, NodeError, NodeErrorKind, NodeFuture, Watch};

/// Refuses each watch, as a Redis without `CLIENT TRACKING` does.
#[derive(Debug)]
pub(super) struct Unwatchable(pub(super) Arc<dyn Node>);

impl NodeWrapper for Unwatchable {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn watch(self: Arc<Self>, _name: LockName) -> NodeFuture<Watch> {
        refuse_watch(&*self.0)
    }

    fn watch_blocker(self: Arc<Self>, _blocker: Blocker) -> NodeFuture<Watch> {
        refuse_watch(&*self.0)
    }
}

pub(super) fn refuse_watch(link: &dyn Node) -> NodeFuture<Watch> {
    let address = link.address().into();
    let error = NodeError::without_effect(&address, NodeErrorKind::Unsupported, "it cannot notify");
    Box::pin(async move { Err(error) })
}
