//! The mixed workload, with operators in situations that the plan `mixed` seldom reaches.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::mixed::{complete, draft};
use super::{Dice, Plan, troubles};
use crate::simulation::faults::Trouble;
use crate::simulation::operators::Procedure;
use crate::simulation::setting::Setting;
use crate::simulation::workload::{Feature, Operation};
use crate::simulation::world::World;

/// Two operators change the node set.
pub(super) const RIVALS: Plan = Plan { name: "rivals", setting: rivals, course: troubles };

/// Lists are edited by hand, and addresses lead to other members.
pub(super) const MISTAKES: Plan = Plan {
    name: "mistakes",
    setting: |dice| complete(dice, running_fleet(dice), &[Procedure::EditList, Procedure::Alias]),
    course: troubles,
};

/// An address moves and returns, while all processes keep running.
pub(super) const RETURNS: Plan = Plan { name: "returns", setting: returns, course: troubles };

/// A change stays open. Clients of both lists hold locks and run queries, across partitions.
pub(super) const OVERLAP: Plan = Plan { name: "overlap", setting: overlap, course: leave_open };

/// Three or more nodes that are all up and admitted.
pub(super) fn running_fleet(dice: &Dice<'_>) -> Setting {
    Setting { nodes: dice.one_of(&[3, 3, 4, 5]), dead_node: None, init: true, late: 0, ..draft(dice, false) }
}

fn rivals(dice: &Dice<'_>) -> Setting {
    let mut setting = running_fleet(dice);
    setting.features.retain(|feature| *feature != Feature::OncePer);
    setting.features.push(Feature::OncePer);
    complete(dice, setting, &[Procedure::ChangeSet, Procedure::Rival, Procedure::Gone])
}

fn returns(dice: &Dice<'_>) -> Setting {
    let mut setting = running_fleet(dice);
    let starts_process = [Operation::View, Operation::Misconfigure, Operation::Shutdown];
    setting.operations.retain(|(_, operation)| !starts_process.contains(operation));
    setting.features.retain(|feature| *feature != Feature::ShortLives);
    setting.troubles.retain(|(_, trouble)| [Trouble::Break, Trouble::Mend].contains(trouble));
    Setting { steps: 40, ..complete(dice, setting, &[Procedure::MoveAddress]) }
}

fn overlap(dice: &Dice<'_>) -> Setting {
    let mut setting = running_fleet(dice);
    setting.operations.extend([(10, Operation::Look), (5, Operation::List), (5, Operation::View)]);
    setting.troubles.push((6, Trouble::Partition));
    Setting { steps: 24, ..complete(dice, setting, &[Procedure::ChangeSet]) }
}

fn leave_open(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if world.open_set(world.below(world.setting.nodes as u64) as usize).await.is_some() {
            (0..world.clients.len()).step_by(2).for_each(|client| world.reconfigure(client));
            world.trouble().await;
        }
    })
}
