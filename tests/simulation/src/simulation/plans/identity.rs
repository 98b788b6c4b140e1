//! The mixed workload, beside servers that are not what a client has checked.

use std::time::Duration;

use super::mixed::{complete, forget_minorities_only};
use super::operators::running_fleet;
use super::{Dice, Plan, troubles};
use crate::simulation::faults::Trouble;
use crate::simulation::operators::Procedure;
use crate::simulation::setting::Setting;
use crate::simulation::workload::{Feature, Operation};

pub(super) const PLAN: Plan = Plan { name: "identity", setting, course: troubles };

pub(super) fn setting(dice: &Dice<'_>) -> Setting {
    use Procedure::{Aof, BlueGreen, Eviction, InitCommand, MixList, WaitCommand};
    let main = dice.one_of(&[MixList, MixList, BlueGreen, InitCommand, WaitCommand, Eviction, Aof]);
    let mut setting =
        Setting { procedures: vec![main], steps: dice.one_of(&[24, 40]), ..running_fleet(dice) };
    let restarts = [Eviction, Aof].into_iter().filter(|&procedure| main != procedure && main != MixList);
    setting.procedures.extend(restarts.filter(|_| dice.below(4) == 0));
    forget_minorities_only(&mut setting);
    setting.operations.retain(|(_, operation)| *operation != Operation::Init);
    if [MixList, BlueGreen, InitCommand].contains(&main) {
        // Each group judges its servers by itself, and `init` sees the keys of one prefix only.
        setting.features.retain(|feature| *feature != Feature::Groups);
    }
    match main {
        MixList => {
            // An empty member may join either fleet. A period record in the other fleet binds
            // nobody.
            setting.troubles.retain(|(_, trouble)| *trouble != Trouble::ForgetOne);
            setting.features.retain(|feature| ![Feature::OncePer, Feature::LateNodes].contains(feature));
            setting.features.push(Feature::LateNodes);
        }
        BlueGreen => setting.other_fleet_lag = Duration::from_secs(dice.one_of(&[0, 0, 20])),
        InitCommand => setting.troubles.push((1, Trouble::Forget)),
        _ => {}
    }
    complete(dice, setting, &[])
}
