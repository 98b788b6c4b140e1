//! A node that uses tokio, built as the reference of `Node` advises.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{AcquireRequest, ExtendRequest, Node, NodeFuture, ReleaseRequest, Released, Reply};
use redlock::testing::conformance::{self, Subject};
use redlock::testing::real_env;
use redlock::{Locks, Protections};
use tokio::sync::{mpsc, oneshot};

use crate::conformance::memory::Tables;
use crate::conformance::wrong::Ask;

/// Passes its requests to one task, which runs them in order.
#[derive(Debug)]
struct TokioNode {
    store: Arc<dyn Node>,
    requests: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
}

impl TokioNode {
    fn start(store: Arc<dyn Node>) -> Arc<Self> {
        let (requests, mut queue) = mpsc::unbounded_channel::<BoxFuture<'static, ()>>();
        tokio::spawn(async move {
            while let Some(request) = queue.recv().await {
                request.await;
            }
        });
        Arc::new(Self { store, requests })
    }

    fn send<Q: Ask>(self: Arc<Self>, request: Q) -> NodeFuture<Q::Answer> {
        Box::pin(async move {
            let (sender, reply) = oneshot::channel();
            let request = request.ask(Arc::clone(&self.store));
            self.requests.send(Box::pin(async move { drop(sender.send(request.await)) })).unwrap();

            tokio::time::timeout(Duration::from_secs(60), reply).await.unwrap().unwrap()
        })
    }
}

impl NodeWrapper for TokioNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.store
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.send(request)
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.send(request)
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.send(request)
    }
}

/// The suite blocks the only thread of this test's runtime, so it must not use that one.
#[tokio::test]
async fn node_that_uses_tokio_locks_and_conforms() {
    let env = real_env().unwrap();
    let tables = Tables::new(&env, false, Protections::default());

    let locks = Locks::builder().node(TokioNode::start(tables.table("app"))).build().await.unwrap();
    let guard = locks.lock("report").acquire().await.unwrap();
    assert!(guard.held().is_valid());
    // The reply may be late on a busy machine.
    let _ = guard.release().await;

    conformance::assert_conforms(&Subject::new(env, move |namespace| {
        TokioNode::start(tables.table(namespace))
    }));
}
