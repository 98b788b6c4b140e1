//! Runs a workload on virtual time and memory nodes.

use std::sync::Arc;
use std::time::Duration;

use redlock::Locks;
use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::virtual_env::VirtualEnv;

use super::memcached::LikeMemcached;
use super::{Clock, Figures, Group, Store, Workload};

const NODES: usize = 3;

impl Clock for VirtualEnv {
    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.now().as_nanos())
    }

    fn pause(&self, duration: Duration) -> impl Future<Output = ()> {
        self.sleep(duration)
    }
}

impl Workload {
    /// The figures of each group on virtual time. The same seed gives the same figures.
    pub fn measure(&self, duration: Duration, seed: u64) -> Vec<Figures> {
        let sim = VirtualEnv::new(seed);
        let nodes: Vec<_> =
            (0..NODES).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();

        let mut clients = Vec::new();
        let mut first_links = Vec::new();
        for (index, group) in self.clients() {
            let links: Vec<_> = nodes.iter().map(|node| self.link(&sim, node)).collect();
            first_links.push((index, Arc::clone(&links[0])));
            clients.push(self.connect(&sim, links, group));
        }

        let mut figures = sim.block_on(self.run(&sim, &clients, duration, seed));
        for (index, link) in first_links {
            figures[index].requests += link.log().len() as u32;
        }
        figures
    }

    fn link(&self, sim: &VirtualEnv, node: &Arc<MemoryNode>) -> Arc<FaultyNode> {
        // With equal delays, all nodes would see the same order, and no vote would split.
        let one_way = self.round_trip * 19 / 40..self.round_trip * 21 / 40;
        let link = FaultyNode::new(Arc::clone(node) as Arc<dyn Node>, sim.env());
        link.set(Fault::delay(one_way.clone(), one_way));
        link
    }

    fn connect(&self, sim: &VirtualEnv, links: Vec<Arc<FaultyNode>>, group: &Group) -> Locks {
        let mut builder = self.builder(group).env(sim.env());
        for link in links {
            let node: Arc<dyn Node> = match self.store {
                Store::Redis | Store::NoQueue => link,
                Store::Memcached => Arc::new(LikeMemcached::new(link)),
            };
            builder = builder.node(node);
        }
        sim.block_on(builder.build()).expect("the nodes are healthy")
    }
}
