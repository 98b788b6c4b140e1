//! A Redis node behind a user's wrapper.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::executor::block_on;
use redlock::Locks;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{AcquireRequest, Node, NodeFuture, Reply};
use redlock::testing::servers::RedisServer;
use redlock_testkit::support::{LONG, eventually, patient};

use super::{locks_on, marker};

#[derive(Debug)]
struct Counted {
    node: Arc<dyn Node>,
    acquires: AtomicUsize,
}

impl NodeWrapper for Counted {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.acquires.fetch_add(1, Ordering::SeqCst);
        Arc::clone(&self.node).acquire(request)
    }
}

/// The first `Locks` is dropped, so only the wrapper can write a marker.
fn wrap(server: &RedisServer) -> (Locks, Arc<Counted>) {
    let node = Arc::clone(&locks_on(server, false, true).nodes()[0]);
    let counted = Arc::new(Counted { node, acquires: AtomicUsize::new(0) });
    let builder = patient().ttl(LONG).max_ttl(LONG);
    (block_on(builder.node(counted.clone()).build()).unwrap(), counted)
}

#[test]
fn submit_does_not_bypass_a_wrapper() {
    let server = RedisServer::start().unwrap();
    let (locks, counted) = wrap(&server);
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_some());
    assert_eq!(counted.acquires.load(Ordering::SeqCst), 1);
}

#[test]
fn wrapped_node_is_quarantined_after_a_restart() {
    let server = RedisServer::start().unwrap();
    let (locks, _) = wrap(&server);
    let _guard = block_on(locks.lock("a").acquire()).unwrap();
    let before = marker(&locks, 0).unwrap();
    server.restart().unwrap();
    eventually("the node has a new marker", || {
        assert!(!matches!(block_on(locks.lock("b").try_acquire()), Ok(Some(_))));
        marker(&locks, 0).is_some_and(|marker| marker.incarnation != before.incarnation)
    });
    assert_eq!(marker(&locks, 0).unwrap().floor, None);
    let error = block_on(locks.lock("b").try_acquire()).unwrap_err();
    assert!(error.to_string().contains("quarantine"), "{error}");
}
