//! Nodes on virtual time, for the metrics and events that do not depend on a kind of server.

use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{Locks, LocksBuilder, Protections};

use super::stage::Stage;

pub(crate) struct Simulated {
    pub(crate) sim: VirtualEnv,
    pub(crate) stores: Vec<Arc<MemoryNode>>,
    pub(crate) links: Vec<Arc<FaultyNode>>,
}

impl Simulated {
    /// One node.
    pub(crate) fn new() -> Self {
        Self::with_nodes(&["memory"])
    }

    /// Nodes with the restart guard that are admitted already.
    pub(crate) fn with_nodes(addresses: &[&str]) -> Self {
        let sim = VirtualEnv::new(1);
        let store = |address: &&str| MemoryNode::guarded(*address, sim.env(), Protections::default());
        let stores: Vec<_> = addresses.iter().map(store).collect();
        let links = stores.iter().map(|store| FaultyNode::new(store.clone(), sim.env())).collect();

        let world = Self { sim, stores, links };
        world.run(world.builder().init()).unwrap();
        world
    }

    pub(crate) fn builder(&self) -> LocksBuilder {
        let builder = Locks::builder().env(self.sim.env());
        self.links.iter().fold(builder, |builder, link| builder.node(link.clone()))
    }

    /// A client whose metrics go to the stage's recorder.
    pub(crate) fn build(&self, stage: &Stage, builder: LocksBuilder) -> Locks {
        metrics::with_local_recorder(&stage.recorder, || self.run(builder.build())).unwrap()
    }

    pub(crate) fn client(&self, stage: &Stage) -> Locks {
        self.build(stage, self.builder())
    }

    /// Runs the future, and then the background tasks that log its effects.
    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let output = self.sim.block_on(future);
        self.sim.advance(Duration::from_millis(1));
        output
    }

    /// All nodes refuse every request from now on.
    pub(crate) fn cut_off(&self) {
        self.links.iter().for_each(|link| link.set(Fault::refuse()));
    }
}
