//! Clients and memory nodes on virtual time, with faults between them.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select;
use redlock::backend::memory::MemoryNode;
use redlock::node::{AcquireRequest, Fence, Node, ReleaseRequest, Reply};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::virtual_env::{ClientClock, ClientEnv, VirtualEnv};
use redlock::{
    BuildError, Instant, LockGroups, LockGuard, LockName, Locks, LocksBuilder, OwnerToken, Protections, Ttl,
};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

pub(crate) fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Polls a future once, which sends its requests. It must not complete yet.
#[track_caller]
pub(crate) fn begin<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!((&mut future).now_or_never().is_none());
    future
}

/// A simulation with some nodes in it.
pub(crate) struct World {
    pub(crate) sim: VirtualEnv,
    pub(crate) nodes: Vec<Arc<MemoryNode>>,
}

/// A client, and its own links to the nodes.
pub(crate) struct Client {
    pub(crate) env: Arc<ClientEnv>,
    pub(crate) locks: Locks,
    pub(crate) links: Vec<Arc<FaultyNode>>,
}

impl World {
    /// Nodes that need no marker.
    pub(crate) fn new(nodes: usize) -> Self {
        let sim = VirtualEnv::new(1);
        let nodes = (0..nodes).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();
        Self { sim, nodes }
    }

    /// Nodes that need a marker, and have none yet.
    pub(crate) fn fresh(count: usize) -> Self {
        let sim = VirtualEnv::new(11);
        let node = |index| MemoryNode::guarded(format!("node-{index}"), sim.env(), Protections::default());
        let nodes = (0..count).map(node).collect();
        Self { sim, nodes }
    }

    /// New links to the nodes, each with this delay in milliseconds each way.
    pub(crate) fn links(&self, delays: &[u64]) -> Vec<Arc<FaultyNode>> {
        let link = |(node, &delay): (&Arc<MemoryNode>, &u64)| {
            let link = FaultyNode::new(Arc::clone(node) as Arc<dyn Node>, self.sim.env());
            link.set(Fault::delay(millis(delay), millis(delay)));
            link
        };
        self.nodes.iter().zip(delays).map(link).collect()
    }

    pub(crate) fn equal_links(&self, delay: u64) -> Vec<Arc<FaultyNode>> {
        self.links(&vec![delay; self.nodes.len()])
    }

    /// A client with the default settings on these links.
    pub(crate) fn builder(&self, links: &[Arc<FaultyNode>]) -> LocksBuilder {
        let nodes = links.iter().map(|link| Arc::clone(link) as Arc<dyn Node>);
        nodes.fold(Locks::builder().env(self.sim.env()), LocksBuilder::node)
    }

    /// A client with the default settings, 1 ms from every node.
    pub(crate) fn near(&self) -> LocksBuilder {
        self.builder(&self.equal_links(1))
    }

    /// Starts a client on these links. `start` adds its settings, and builds it.
    pub(crate) fn start<F: Future<Output = Result<Locks, BuildError>>>(
        &self,
        links: Vec<Arc<FaultyNode>>,
        start: impl FnOnce(LocksBuilder) -> F,
    ) -> Client {
        let env = self.sim.client(ClientClock::default());
        let nodes = links.iter().map(|link| env.reach(Arc::clone(link) as Arc<dyn Node>));
        let builder = nodes.fold(Locks::builder().env(Arc::clone(&env) as _), LocksBuilder::node);
        Client { locks: self.sim.block_on(start(builder)).unwrap(), env, links }
    }

    pub(crate) fn client_with(&self, settings: impl FnOnce(LocksBuilder) -> LocksBuilder) -> Client {
        self.start(self.equal_links(0), |builder| settings(builder).build())
    }

    pub(crate) fn client(&self) -> Client {
        self.client_with(|builder| builder)
    }

    /// A client that has started at once, and now has this delay in milliseconds each way.
    pub(crate) fn distant_client(&self, delay: u64) -> Client {
        self.distant_client_with(delay, |builder| builder)
    }

    pub(crate) fn distant_client_with(
        &self,
        delay: u64,
        settings: impl FnOnce(LocksBuilder) -> LocksBuilder,
    ) -> Client {
        let client = self.client_with(settings);
        client.meets(&Fault::delay(millis(delay), millis(delay)));
        client
    }

    /// A client that knows only this node.
    pub(crate) fn client_of_node(&self, node: usize) -> Client {
        self.start(vec![self.equal_links(0).remove(node)], LocksBuilder::build)
    }

    /// Groups in the middle of a change that moves every name from node 0 to node 1, and the client
    /// of each group.
    pub(crate) fn changing_groups(&self) -> (LockGroups, [Client; 2]) {
        let clients = [0, 1].map(|node| self.client_of_node(node));
        let old = LockGroups::new([("east", clients[0].locks.clone())]).unwrap();
        let new = LockGroups::new([("west", clients[1].locks.clone())]).unwrap();
        (LockGroups::changing(&old, &new).unwrap(), clients)
    }

    /// Returns the output of `future`, which must complete within `limit` of virtual time.
    #[track_caller]
    pub(crate) fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> T {
        let Some(output) = self.run_for(limit, future) else { panic!("not done within {limit:?}") };
        output
    }

    /// Polls `future` for this time at most. Returns its output if it has completed.
    pub(crate) fn run_for<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        let mut output = None;
        self.run_erased(time, pin!(future.map(|value| output = Some(value))));
        output
    }

    /// This is not generic, so that the executor is compiled once for all tests.
    fn run_erased(&self, time: Duration, future: Pin<&mut dyn Future<Output = ()>>) {
        self.sim.block_on(select(future, self.sim.sleep(time)));
    }

    /// Waits for this time, and then calls `action`.
    pub(crate) async fn after<T>(&self, time: Duration, action: impl FnOnce() -> T) -> T {
        self.sim.sleep(time).await;
        action()
    }

    /// A lock with this TTL, which is free.
    pub(crate) fn acquire(&self, client: &Client, name: &str, ttl: Duration) -> LockGuard {
        self.within(SECOND, client.locks.lock(name).ttl(ttl).acquire()).unwrap()
    }

    /// Gives the lock `a` on one node to another owner.
    pub(crate) fn occupy(&self, node: usize, ttl: Duration) {
        self.occupy_name(node, "a", ttl);
    }

    pub(crate) fn occupy_name(&self, node: usize, name: &str, ttl: Duration) {
        let owner = OwnerToken::from_bytes([0xee; OwnerToken::BYTES]);
        let (name, ttl) = (LockName::new(name).unwrap(), Ttl::new(ttl).unwrap());
        let request = AcquireRequest::new(name, owner, ttl, self.sim.now());
        let reply = self.sim.block_on(Arc::clone(&self.nodes[node]).acquire(request)).unwrap();
        assert!(matches!(reply, Reply::Granted(_)), "{reply:?}");
    }

    /// Lets the first node count further than the others, so that an acquire of `a` needs a raise.
    pub(crate) fn count_ahead(&self, span: u64, ttl: Duration) {
        let (name, owner) = (LockName::new("a").unwrap(), OwnerToken::from_bytes([1; OwnerToken::BYTES]));
        let node = || Arc::clone(&self.nodes[0]);
        let mut request =
            AcquireRequest::new(name.clone(), owner, Ttl::new(ttl).unwrap(), self.sim.now() + ttl);
        request.fence = Some(Fence::new(u64::MAX, span, ttl));

        self.sim.block_on(node().acquire(request)).unwrap();
        self.sim.block_on(node().release(ReleaseRequest::new(name, owner, None))).unwrap();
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
        let logs = self.links.iter().flat_map(|link| link.log());
        let mut times: Vec<_> = logs.filter(|event| event.op == op).map(|event| event.at).collect();
        times.sort_unstable();
        times
    }

    /// How many requests of this kind have come to one node.
    pub(crate) fn asked(&self, node: usize, op: Op) -> usize {
        self.links[node].log().iter().filter(|event| event.op == op).count()
    }

    /// How many requests about locks it has sent so far.
    pub(crate) fn requests(&self) -> usize {
        let about_nodes = [Op::Probe, Op::Mark, Op::Examine];
        self.links.iter().flat_map(|link| link.log()).filter(|event| !about_nodes.contains(&event.op)).count()
    }

    /// Applies this fault to all later requests of the client.
    pub(crate) fn meets(&self, fault: &Fault) {
        self.links.iter().for_each(|link| link.set(fault.clone()));
    }

    /// The same for requests of one kind.
    pub(crate) fn meets_for(&self, op: Op, fault: &Fault) {
        self.links.iter().for_each(|link| link.set_for(op, fault.clone()));
    }
}
