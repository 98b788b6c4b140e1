//! Clients and memory nodes on virtual time, with faults between them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use redlock::backend::memory::MemoryNode;
use redlock::node::{AcquireRequest, Node, Reply};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{Instant, LockGuard, LockName, Locks, LocksBuilder, OwnerToken, Ttl};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

/// A simulation with some nodes in it.
pub(crate) struct World {
    pub(crate) sim: VirtualEnv,
    pub(crate) nodes: Vec<Arc<MemoryNode>>,
}

/// A client, and its own ways to the nodes.
pub(crate) struct Client {
    pub(crate) locks: Locks,
    pub(crate) ways: Vec<Arc<FaultyNode>>,
}

impl World {
    pub(crate) fn new(nodes: usize) -> Self {
        let sim = VirtualEnv::new(1);
        let nodes = (0..nodes).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();
        Self { sim, nodes }
    }

    pub(crate) fn client(&self) -> Client {
        self.client_with(|builder| builder)
    }

    pub(crate) fn client_with(&self, settings: impl FnOnce(LocksBuilder) -> LocksBuilder) -> Client {
        let way = |node: &Arc<MemoryNode>| FaultyNode::new(Arc::clone(node) as Arc<dyn Node>, self.sim.env());
        let ways: Vec<_> = self.nodes.iter().map(way).collect();
        let nodes = ways.iter().map(|way| Arc::clone(way) as Arc<dyn Node>);
        let builder = nodes.fold(Locks::builder().env(self.sim.env()), LocksBuilder::node);
        Client { locks: self.sim.block_on(settings(builder).build()).unwrap(), ways }
    }

    /// What `future` returns; it must do so within `limit` of virtual time.
    pub(crate) fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> T {
        self.sim.block_on(async {
            match select(std::pin::pin!(future), self.sim.sleep(limit)).await {
                Either::Left((value, _)) => value,
                Either::Right(_) => panic!("not done within {limit:?}"),
            }
        })
    }

    /// A lock with this TTL, which is free.
    pub(crate) fn acquire(&self, client: &Client, name: &str, ttl: Duration) -> LockGuard {
        self.within(SECOND, client.locks.lock(name).ttl(ttl).acquire()).unwrap()
    }

    /// Has somebody else take the lock `a` on one node.
    pub(crate) fn occupy(&self, node: usize, ttl: Duration) {
        let owner = OwnerToken::from_bytes([0xee; OwnerToken::BYTES]);
        let (name, ttl) = (LockName::new("a").unwrap(), Ttl::new(ttl).unwrap());
        let request = AcquireRequest::new(name, owner, ttl, self.sim.now());
        let reply = self.sim.block_on(Arc::clone(&self.nodes[node]).acquire(request)).unwrap();
        assert!(matches!(reply, Reply::Granted(_)), "{reply:?}");
    }

    pub(crate) fn since(&self, start: Instant) -> Duration {
        self.sim.now().saturating_since(start)
    }

    /// How many nodes have the name.
    pub(crate) fn holders(&self, name: &str) -> usize {
        let name = LockName::new(name).unwrap();
        self.nodes.iter().filter(|node| node.is_held_by_anyone(&name)).count()
    }
}

impl Client {
    /// When requests of this kind came to any of its nodes, in order.
    pub(crate) fn arrivals(&self, op: Op) -> Vec<Instant> {
        let logs = self.ways.iter().flat_map(|way| way.log());
        let mut times: Vec<_> = logs.filter(|event| event.op == op).map(|event| event.at).collect();
        times.sort_unstable();
        times
    }

    /// How many requests about locks it has sent so far.
    pub(crate) fn requests(&self) -> usize {
        let about_nodes = [Op::Probe, Op::Mark, Op::Examine];
        self.ways.iter().flat_map(|way| way.log()).filter(|event| !about_nodes.contains(&event.op)).count()
    }

    /// Whatever it sends from now on meets this.
    pub(crate) fn meets(&self, fault: &Fault) {
        self.ways.iter().for_each(|way| way.set(fault.clone()));
    }

    /// The same for requests of one kind.
    pub(crate) fn meets_for(&self, op: Op, fault: &Fault) {
        self.ways.iter().for_each(|way| way.set_for(op, fault.clone()));
    }
}
