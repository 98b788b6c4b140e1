//! The whole public API at once. Each seed switches on a random subset of operations, features and
//! faults.

use std::time::Duration;

use super::{Dice, Plan, bursts, identity, quiet, troubles};
use crate::simulation::faults::Trouble;
use crate::simulation::operators::Procedure;
use crate::simulation::setting::{Lifetime, Network, Profile, Setting};
use crate::simulation::workload::{Feature, Operation};

pub(super) const PLAN: Plan = Plan { name: "mixed", setting, course: troubles };

/// The procedures of operators, with the percentage of their seeds that have them.
const PROCEDURES: [(u64, Procedure); 6] = [
    (60, Procedure::ChangeSet),
    (50, Procedure::Rival),
    (50, Procedure::Gone),
    (25, Procedure::EditList),
    (30, Procedure::MoveAddress),
    (50, Procedure::Alias),
];

const CLOCK_FAULTS: [(u64, Trouble); 2] = [(2, Trouble::WrongClock), (1, Trouble::SlewWrongClock)];

/// The faults to choose from, with their weights.
const FAULTS: [(u64, Trouble); 9] = [
    (2, Trouble::Pause),
    (3, Trouble::PauseRenewing),
    (1, Trouble::Hang),
    (2, Trouble::Break),
    (2, Trouble::Partition),
    (1, Trouble::Outage),
    (2, Trouble::ForgetOne),
    (2, Trouble::Forget),
    (1, Trouble::Crash),
];

fn setting(dice: &Dice<'_>) -> Setting {
    match dice.below(10) {
        0 | 5 => return identity::setting(dice),
        1 => return bursts::setting(dice),
        _ => {}
    }
    let procedures = &draw_procedures(dice);
    let has_wrong_clocks = dice.below(8) == 0;
    let mut setting = draft(dice, procedures.is_empty() && !has_wrong_clocks);
    if has_wrong_clocks && setting.nodes > 2 {
        add_wrong_clocks(dice, &mut setting);
    } else if has_wrong_clocks && procedures.is_empty() {
        add_joint_steps(&mut setting);
    }
    complete(dice, setting, procedures)
}

/// Draws nodes, operations, features and faults. A long TTL suits only runs without quarantines.
pub(super) fn draft(dice: &Dice<'_>, allows_long_ttl: bool) -> Setting {
    let features = Feature::ALL.into_iter().filter(|(percent, _)| dice.below(100) < *percent);
    let mut features: Vec<_> = features.map(|(_, feature)| feature).collect();
    features.retain(|feature| allows_long_ttl || *feature != Feature::LongTtl);
    let max_ttl = Duration::from_secs(if features.contains(&Feature::LongTtl) { 60 } else { 1 });
    let mut setting = Setting {
        names: dice.one_of(&[2, 3]),
        features,
        operations: Operation::ALL.into_iter().filter(|_| dice.coin()).collect(),
        // The order of the group names decides which lease is acquired first.
        old_group: dice.one_of(&["legacy", "old"]),
        tracks_health: true,
        tells: dice.below(4) > 0,
        init: dice.below(6) > 0,
        late: dice.one_of(&[0, 1]),
        network: dice.one_of(&[Network::Slow, Network::Slow, Network::Forgetful, Network::Bad]),
        steps: dice.one_of(&[8, 16, 32]),
        recovery: Duration::from_secs(30),
        ..quiet(dice, dice.one_of(&[1, 2, 3, 3, 3, 3, 4, 5, 5]), max_ttl, Vec::new())
    };
    if !setting.has(Feature::OncePer) {
        setting
            .operations
            .retain(|(_, operation)| ![Operation::Reset, Operation::Period].contains(operation));
    }
    if !setting.does(Operation::Acquire) {
        setting.operations.push((1, Operation::Acquire));
    }
    if setting.nodes > 2 && dice.below(6) == 0 {
        setting.dead_node = Some(dice.below(setting.nodes as u64) as usize);
    }
    let percent = dice.one_of(&[0, 20, 40, 70]);
    setting.troubles = FAULTS.into_iter().filter(|_| dice.below(100) < percent).collect();
    setting.troubles.push((dice.one_of(&[3, 10]), Trouble::Mend));
    setting
}

/// Adds operators and clients to a draft.
pub(super) fn complete(dice: &Dice<'_>, mut setting: Setting, procedures: &[Procedure]) -> Setting {
    if !procedures.is_empty() {
        add_operators(dice, &mut setting, procedures);
    }
    keep_within_promises(&mut setting);
    setting.nodes_keep = !setting.suffers(Trouble::Forget) && !may_lose_one(&setting);
    setting.clients = clients(dice, &setting);
    setting
}

/// Exclusion is promised if a minority of clocks is wrong, and round trips are short enough to show
/// it.
fn add_wrong_clocks(dice: &Dice<'_>, setting: &mut Setting) {
    let first = dice.below(setting.nodes as u64) as usize;
    let count = 1 + dice.below((setting.nodes as u64 - 1) / 2) as usize;
    setting.wrong_clocks = (first..first + count).map(|node| node % setting.nodes).collect();
    setting.troubles.extend(CLOCK_FAULTS);
    setting.features.retain(|feature| *feature != Feature::Distances);
    forget_minorities_only(setting);
}

/// One or two nodes have no minority, so their clocks are stepped together.
fn add_joint_steps(setting: &mut Setting) {
    setting.troubles.push((5, Trouble::StepTogether));
    setting.features.retain(|feature| *feature != Feature::Distances);
}

/// One seed of six has operators.
fn draw_procedures(dice: &Dice<'_>) -> Vec<Procedure> {
    if dice.below(6) > 0 {
        return Vec::new();
    }
    let procedures = PROCEDURES.into_iter().filter(|(percent, _)| dice.below(100) < *percent);
    let mut procedures: Vec<_> = procedures.map(|(_, procedure)| procedure).collect();
    if procedures.iter().all(|procedure| [Procedure::Rival, Procedure::Gone].contains(procedure)) {
        procedures.push(Procedure::ChangeSet);
    }
    procedures
}

fn add_operators(dice: &Dice<'_>, setting: &mut Setting, procedures: &[Procedure]) {
    let has = |procedure| procedures.contains(&procedure);
    if has(Procedure::ChangeSet) && has(Procedure::Gone) && setting.nodes > 2 && dice.coin() {
        setting.dead_node = Some(dice.below(setting.nodes as u64) as usize);
    }
    let is_possible = |procedure: &Procedure| match procedure {
        Procedure::Rival => has(Procedure::ChangeSet),
        Procedure::Gone => has(Procedure::ChangeSet) && setting.dead_node.is_some(),
        // A wrong clock at two addresses is no minority. An empty server and a stranger can found a
        // fleet.
        Procedure::MoveAddress => {
            setting.wrong_clocks.is_empty() && setting.dead_node.is_none() && !has(Procedure::EditList)
        }
        // A command cannot close a server that no address leads to.
        Procedure::Alias => setting.wrong_clocks.is_empty() && !has(Procedure::ChangeSet),
        _ => true,
    };
    setting.procedures = procedures.iter().copied().filter(is_possible).collect();
    setting.spare = if setting.has_procedure(Procedure::ChangeSet) { 2 } else { 0 };
    setting.steps = dice.one_of(&[24, 40]);
    if setting.spare > 0 && !setting.has(Feature::OncePer) && dice.coin() {
        // Both groups store period records, under different prefixes.
        setting.features.retain(|feature| *feature != Feature::Groups);
        setting.features.extend([Feature::OncePer, Feature::Groups]);
    }
    forget_minorities_only(setting);
    if setting.has_procedure(Procedure::EditList) {
        // A node that has forgotten its roster, and a stranger, are a majority of empty nodes.
        setting.troubles.retain(|(_, trouble)| *trouble != Trouble::ForgetOne);
    }
}

pub(super) fn forget_minorities_only(setting: &mut Setting) {
    let forgetting = setting.troubles.iter_mut().filter(|(_, trouble)| *trouble == Trouble::Forget);
    forgetting.for_each(|(_, trouble)| *trouble = Trouble::ForgetOne);
}

/// Whether the keys behind one address can get lost.
fn may_lose_one(setting: &Setting) -> bool {
    setting.suffers(Trouble::ForgetOne)
        || !setting.wrong_clocks.is_empty()
        || setting.suffers(Trouble::StepTogether)
        || setting.procedures.iter().any(|procedure| {
            !matches!(
                procedure,
                Procedure::ChangeSet | Procedure::Rival | Procedure::EditList | Procedure::MixList
            )
        })
}

/// Removes the combinations for which the library promises nothing, or that would outlast the run.
fn keep_within_promises(setting: &mut Setting) {
    if setting.has(Feature::LongTtl) {
        // Each of these blocks a name for a whole TTL.
        setting.init = true;
        setting.features.retain(|feature| *feature != Feature::HoldAtLeast);
        setting.operations.retain(|(_, operation)| *operation != Operation::Revoke);
        let blocking = [Trouble::Forget, Trouble::ForgetOne, Trouble::Crash];
        setting.troubles.retain(|(_, trouble)| !blocking.contains(trouble));
    }
    let may_all_be_new = !setting.init || setting.suffers(Trouble::Forget);
    if may_all_be_new {
        // On new nodes the first client decides the settings.
        setting.operations.retain(|(_, operation)| *operation != Operation::Misconfigure);
    }
    if may_all_be_new || may_lose_one(setting) {
        // The caller of `init` states that no node has forgotten a lock.
        setting.operations.retain(|(_, operation)| *operation != Operation::Init);
    }
}

fn clients(dice: &Dice<'_>, setting: &Setting) -> Vec<Profile> {
    let base = Profile {
        wait: 10..dice.one_of(&[1_500, 1_500, 5_000]),
        wait_queue: setting.has(Feature::WaitQueue),
        hold: dice.one_of(&[(10, 300), (100, 600), (300, 1_500)]),
        think: dice.one_of(&[50, 200, 600]),
        rounds: if setting.procedures.is_empty() { 12 } else { 14 },
        // The tolerance for clocks follows from this TTL, and the age of their readings from the
        // longest one.
        usual_ttl: (setting.longest_ttl / 2).min(Duration::from_secs(10)),
        ..Profile::new(if setting.has(Feature::LongTtl) { 50_000..60_000 } else { 60..1_000 })
    };
    let mut clients = dice.alike(dice.one_of(&[3, 4]), &base);
    for client in &mut clients {
        if setting.has(Feature::ShortLives) && dice.coin() {
            client.lifetime = Lifetime::OneOperation;
        } else if setting.has(Feature::Tasks) {
            client.tasks = dice.one_of(&[1, 2, 4]);
            client.handoff = dice.one_of(&[0, 1, 3, 64, 256]);
        }
        if setting.has(Feature::Overload) && client.lifetime == Lifetime::Service {
            (client.tasks, client.max_rounds) = (4, Some(dice.one_of(&[1, 1, 2])));
            client.handoff = dice.one_of(&[0, 1, 1, 3]);
        }
        if setting.has(Feature::Distances) {
            let distance = |_| Duration::from_micros(dice.one_of(&[100, 100, 1_000, 5_000, 12_000]));
            client.distances = (0..setting.nodes).map(distance).collect();
            // An acquisition takes up to two round trips, and a campaign three.
            client.ttl.start = client.ttl.start.max(250);
        }
        if setting.has(Feature::OtherSettings) {
            let short = if setting.has(Feature::Distances) { 40 } else { 20 };
            client.node_timeout =
                dice.one_of(&[None, None, Some(short), Some(200)]).map(Duration::from_millis);
            client.drift_factor = dice.one_of(&[0.01, 0.01, 0.02, 0.05]);
            client.acquire_interval = Duration::from_millis(dice.one_of(&[5, 20, 20, 100]));
            client.retries = dice.one_of(&[None, None, None, Some(0), Some(3)]);
            client.renew_limit = dice.one_of(&[None, None, None, Some(400)]).map(Duration::from_millis);
            client.wait_queue &= dice.below(5) > 0;
            client.fencing = dice.below(8) > 0;
        }
        if !setting.wrong_clocks.is_empty() || setting.suffers(Trouble::StepTogether) {
            // A client tolerates steps up to the drift allowance of its usual TTL, so no lock may
            // have less.
            client.ttl.start = client.usual_ttl.as_millis() as u64;
            client.drift_factor = base.drift_factor;
        }
    }
    clients
}
