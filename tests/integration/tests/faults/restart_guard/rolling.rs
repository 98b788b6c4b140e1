//! A client that needs a restarted node connects to it at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{MemoryStatus, Node, NodeFuture};
use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, Locks, LocksBuilder};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LONG, eventually, patient};

use super::aof::durable;

fn start() -> (RedisFleet, LocksBuilder) {
    let fleet = RedisFleet::start_with(3, &durable(RedisKind::Installed)).unwrap();
    let builder = builder_of(fleet.urls(), LONG).trust_aof(true);
    (fleet, builder)
}

/// Kills a server, and waits until the client has found its port closed.
fn stop(fleet: &RedisFleet, locks: &Locks, node: usize) {
    eventually("the node is connected", || locks.nodes()[node].memory_status() != MemoryStatus::Unknown);
    fleet.server(node).kill();
    eventually("the connection is refused", || {
        let probed = block_on(Arc::clone(&locks.nodes()[node]).probe());
        probed.is_err_and(|error| error.to_string().contains("connection refused"))
    });
}

#[test]
#[ignore = "second tier: needs real time"]
fn single_attempt_reaches_a_node_that_has_just_returned() {
    let (fleet, builder) = start();
    let locks = block_on(builder.init()).unwrap();
    stop(&fleet, &locks, 0);
    for node in 0..3 {
        // The pauses between the attempts to connect grow meanwhile.
        thread::sleep(Duration::from_secs(1));
        let next = (node + 1) % 3;
        stop(&fleet, &locks, next);
        fleet.server(node).restart().unwrap();
        assert!(block_on(locks.lock(format!("job {node}")).try_acquire()).unwrap().is_some());
    }
}

#[test]
fn sleeping_waiter_wakes_when_a_quorum_returns() {
    let (fleet, builder) = start();
    let locks = block_on(builder.acquire_interval(LONG * 1_000).init()).unwrap();
    (0..3).for_each(|node| stop(&fleet, &locks, node));
    let mut waiter = Box::pin(locks.lock("job").wait_at_most(LONG / 10).acquire());
    assert!((&mut waiter).now_or_never().is_none());
    (0..2).for_each(|node| fleet.server(node).restart().unwrap());
    assert!(block_on(waiter).unwrap().is_valid());
}

#[test]
fn waiter_without_a_quorum_leaves_the_last_node_alone() {
    let (fleet, builder) = start();
    let locks = block_on(builder.init()).unwrap();
    (0..2).for_each(|node| stop(&fleet, &locks, node));
    let error = block_on(locks.lock("job").wait_at_most(Duration::from_millis(1_500)).acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Unavailable { attempts: ..=2, .. }), "{error}");
}

/// Counts the requests for an early attempt.
#[derive(Debug)]
struct Counted {
    node: Arc<dyn Node>,
    demands: Arc<AtomicUsize>,
}

impl NodeWrapper for Counted {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        self.demands.fetch_add(1, Ordering::SeqCst);
        self.node.reconnect()
    }
}

#[test]
fn only_callers_that_need_a_node_speed_up_its_reconnect() {
    let (fleet, builder) = start();
    let nodes = block_on(builder.init()).unwrap().nodes().to_vec();
    let demands = Arc::new(AtomicUsize::new(0));
    let builder = patient().ttl(LONG).max_ttl(LONG);
    let wrap = |node| Arc::new(Counted { node, demands: Arc::clone(&demands) });
    let locks =
        block_on(nodes.into_iter().fold(builder, |builder, node| builder.node(wrap(node))).build()).unwrap();
    let take = || demands.swap(0, Ordering::SeqCst);

    stop(&fleet, &locks, 0);
    let guard = block_on(locks.lock("job").acquire()).unwrap();
    block_on(guard.extend()).unwrap();
    assert_eq!(take(), 0, "a quorum is left");

    stop(&fleet, &locks, 1);
    block_on(guard.extend()).unwrap_err();
    assert_ne!(take(), 0, "renewal");
    block_on(locks.look("job")).unwrap();
    assert_ne!(take(), 0, "query");
    block_on(guard.release()).unwrap_err();
    eventually("the release needs the node", || take() > 0);
}

#[test]
#[ignore = "second tier: needs real time, because an attempt waits only 2 s for a connection"]
fn first_attempt_succeeds_after_all_connections_close() {
    let fleet = super::start(3);
    let locks = block_on(builder_of(fleet.urls(), LONG).init()).unwrap();
    for name in ["a", "b", "c"] {
        for server in fleet.iter() {
            server.command(&["CLIENT", "KILL", "USER", "locker"]).unwrap();
        }
        assert!(block_on(locks.lock(name).try_acquire()).unwrap().is_some());
    }
}
