//! Runs a workload with the real engine.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{Either, join_all, select};
use futures::stream::FuturesUnordered;
use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{AcquireError, Lock, LockGuard, Locks};

use super::memcached::LikeMemcached;
use super::{Figures, Group, Kind, Store, Wait, Workload};

const NODES: usize = 3;
const NAME: &str = "name-0";

impl Workload {
    /// The figures of each group. The same seed gives the same figures.
    pub fn measure(&self, duration: Duration, seed: u64) -> Vec<Figures> {
        let sim = VirtualEnv::new(seed);
        let nodes: Vec<_> =
            (0..NODES).map(|index| MemoryNode::new(format!("node-{index}"), sim.env())).collect();
        let figures = vec![RefCell::default(); self.groups.len()];

        let tasks = FuturesUnordered::new();
        for (group, figures) in self.groups.iter().zip(&figures) {
            for _ in 0..group.clients {
                let locks = self.client(&sim, &nodes, group.wait);
                for _ in 0..group.tasks {
                    tasks.push(take_turns(&sim, locks.clone(), group, duration, figures));
                }
            }
        }

        sim.block_on(tasks.collect::<()>());
        figures.iter().map(RefCell::take).collect()
    }

    fn client(&self, sim: &VirtualEnv, nodes: &[Arc<MemoryNode>], wait: Wait) -> Locks {
        let mut builder = Locks::builder().env(sim.env()).wait_queue(self.store == Store::Redis);
        for node in nodes {
            builder = builder.node(self.link(sim, Arc::clone(node) as Arc<dyn Node>));
        }

        let builder = match wait {
            Wait::Unlimited => builder,
            Wait::AtMost(limit) => builder.wait_at_most(limit),
            Wait::Retries(retries) => builder.retries(retries),
        };
        sim.block_on(builder.build()).expect("the nodes are healthy")
    }

    fn link(&self, sim: &VirtualEnv, node: Arc<dyn Node>) -> Arc<dyn Node> {
        // With equal delays, all nodes would see the same order, and no vote would split.
        let one_way = self.round_trip * 19 / 40..self.round_trip * 21 / 40;
        let link = FaultyNode::new(node, sim.env());
        link.set(Fault::delay(one_way.clone(), one_way));

        match self.store {
            Store::Redis | Store::NoQueue => link,
            Store::Memcached => Arc::new(LikeMemcached::new(link)),
        }
    }
}

async fn take_turns(
    sim: &VirtualEnv,
    locks: Locks,
    group: &Group,
    duration: Duration,
    figures: &RefCell<Figures>,
) {
    let env = sim.env();
    let start = sim.now();
    let end = start + duration;

    for call in 0.. {
        env.sleep_until(start + group.start_of(call, sim.random())).await;

        let began = sim.now();
        let acquiring = pin!(acquire(&locks, group.kind));
        let outcome = select(env.sleep_until(end), acquiring).await;
        let longest_wait = figures.borrow().longest_wait.max(sim.now().saturating_since(began));
        figures.borrow_mut().longest_wait = longest_wait;

        let Either::Right((result, _)) = outcome else { return };
        let Ok(guards) = result else {
            figures.borrow_mut().failed += 1;
            continue;
        };

        figures.borrow_mut().turns += 1;
        sim.sleep(group.hold).await;
        if group.awaits_release {
            join_all(guards.into_iter().map(LockGuard::finish)).await;
        }
    }
}

async fn acquire(locks: &Locks, kind: Kind) -> Result<Vec<LockGuard>, AcquireError> {
    let guard = match kind {
        Kind::Lock => locks.lock(NAME).acquire().await?,
        Kind::Reader => locks.lock(NAME).shared().acquire().await?,
        Kind::Permits(permits) => locks.semaphore(NAME, permits).acquire().await?.into_guard(),
        Kind::Names(count) => {
            return Lock::acquire_all((0..count).map(|index| locks.lock(format!("name-{index}")))).await;
        }
    };
    Ok(vec![guard])
}
