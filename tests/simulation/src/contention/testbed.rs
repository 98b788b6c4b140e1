//! The virtual clock and the memory nodes of a run.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{Locks, LocksBuilder};

use super::memcached::LikeMemcached;
use super::unwatchable::Unwatchable;
use super::{Figures, Store, Workload};

const NODES: usize = 3;

impl Workload {
    /// The figures of each group on virtual time. The same seed gives the same figures.
    pub fn measure(&self, duration: Duration, seed: u64) -> Vec<Figures> {
        let sim = VirtualEnv::new(seed);
        let nodes = (0..NODES).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();
        let testbed = Testbed { workload: self, sim: &sim, nodes, first_links: RefCell::default() };

        let mut figures = sim.block_on(self.run(&testbed, duration, seed));
        for (group, link) in testbed.first_links.take() {
            figures[group].messages += link.log().len() as u32;
        }
        figures
    }
}

pub(super) struct Testbed<'a> {
    workload: &'a Workload,
    sim: &'a VirtualEnv,
    nodes: Vec<Arc<MemoryNode>>,
    /// Each client's group, and its link to the first node.
    first_links: RefCell<Vec<(usize, Arc<FaultyNode>)>>,
}

impl Testbed<'_> {
    fn link(&self, node: &Arc<MemoryNode>) -> Arc<FaultyNode> {
        // With equal delays, all nodes would see the same order, and no vote would split.
        let round_trip = self.workload.round_trip;
        let one_way = round_trip * 19 / 40..round_trip * 21 / 40;
        let link = FaultyNode::new(Arc::clone(node) as Arc<dyn Node>, self.sim.env());
        link.set(Fault::delay(one_way.clone(), one_way.clone()));

        // A notification travels only one way. The link queues it behind the requests in flight, so
        // a delay of the reply would add to theirs.
        link.set_for(Op::Notify, Fault::delay(one_way, Duration::ZERO));
        link
    }

    pub(super) fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.sim.now().as_nanos())
    }

    pub(super) fn pause(&self, duration: Duration) -> impl Future<Output = ()> {
        self.sim.sleep(duration)
    }

    /// Adds the nodes, and builds a client for the group with this index.
    pub(super) async fn connect(&self, group: usize, mut builder: LocksBuilder) -> Locks {
        let links: Vec<_> = self.nodes.iter().map(|node| self.link(node)).collect();
        self.first_links.borrow_mut().push((group, Arc::clone(&links[0])));

        for link in links {
            let node: Arc<dyn Node> = match self.workload.store {
                Store::Redis | Store::NoQueue => link,
                Store::NoNotifications => Arc::new(Unwatchable(link)),
                Store::Memcached => Arc::new(LikeMemcached::new(link)),
            };
            builder = builder.node(node);
        }
        builder.env(self.sim.env()).build().await.expect("the nodes are healthy")
    }
}
