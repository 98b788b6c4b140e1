//! The mixed workload, while a majority restarts empty and the other nodes are cut off. Several
//! clients found a new fleet at once, and then the partition heals. In half of the runs, each
//! client first reaches a quorum of its own.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::mixed::complete;
use super::operators::running_fleet;
use super::{Dice, Plan};
use crate::simulation::faults::Trouble;
use crate::simulation::network::Cut;
use crate::simulation::setting::Setting;
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "splits", setting, course };

fn setting(dice: &Dice<'_>) -> Setting {
    let mut setting = Setting { steps: dice.one_of(&[0, 0, 16]), ..running_fleet(dice) };
    setting.troubles.push((1, Trouble::Forget));
    complete(dice, setting, &[])
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        world.sim.sleep(world.millis(1_000)).await;
        let (first, count) = (world.any_node(), world.nodes.len());
        (0..count).for_each(|node| world.cut_all(node, Cut::Refused));
        world.sim.sleep(world.millis(500)).await;
        for node in (first..first + world.quorum()).map(|node| node % count) {
            world.restart_empty(node);
            world.mend_node(node);
        }
        // Mostly beyond the quarantine.
        world.sim.sleep(world.setting.longest_ttl + world.millis(1_500)).await;
        if world.side_dice().coin() {
            for client in 0..world.clients.len() {
                let first = world.side_dice().below(count as u64) as usize;
                world.see(client, &Vec::from_iter((first..first + world.quorum()).map(|node| node % count)));
            }
            world.sim.sleep(2 * world.setting.longest_ttl).await;
        }
        world.trouble().await;
    })
}
