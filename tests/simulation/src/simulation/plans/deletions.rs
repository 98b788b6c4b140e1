//! An operator deletes the keys of a lock on a majority of nodes, and others are quick to acquire
//! it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{Dice, Plan, quiet};
use crate::simulation::event::Event;
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "deletions", setting, course };

const TTL: u64 = 1_000;

fn setting(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 10..400, rounds: 0, ..Profile::new(TTL..TTL + 1) };
    let clients = dice.alike(2, &base);
    let mut setting = quiet(dice, dice.one_of(&[3, 5]), Duration::from_millis(TTL), clients);
    setting.late = 0;
    setting.network = Network::Slow;
    setting
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        for _ in 0..3 {
            let Some(guard) = world.take(0, 0).await else { continue };
            // Wait until the holder has every node's vote. It could restore the key on a node that
            // never voted.
            world.sim.sleep(Duration::from_millis(20) + world.millis(TTL)).await;
            let first = world.any_node();
            // The holder loses its lock through no fault of the library.
            world.ledger.now().scene.excuse();
            for next in 0..world.quorum() {
                let node = (first + next) % world.nodes.len();
                let name = &world.names[0];
                world.nodes[node].node.evict(name);
                world.ledger.tell(&Event::Deleted { node, name });
            }
            let others = if world.below(2) == 0 { world.take(1, 0).await } else { None };
            if let Some(others) = others {
                world.sim.sleep(world.millis(300)).await;
                world.give_back(1, others).await;
            }
            world.sim.sleep(Duration::from_millis(TTL * 3 / 2)).await;
            world.give_back(0, guard).await;
        }
    })
}
