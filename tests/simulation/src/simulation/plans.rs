//! The plans of runs, and the seeds that have each plan.

mod absences;
mod bursts;
mod clocks;
mod deletions;
mod erosion;
mod growth;
mod handoff_restore;
mod identity;
mod jobs;
mod mixed;
mod operators;
mod routes;
mod setback;
mod splits;
mod swaps;
mod waiters;

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, select};
use redlock::testing::virtual_env::VirtualEnv;

use super::faults::Trouble;
use super::operators::Procedure;
use super::setting::{Network, Profile, Setting};
use super::workload::{Feature, Operation};
use super::world::World;

/// A kind of run: the world that it draws, and its course.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) name: &'static str,
    /// Draws the world that the run begins with.
    pub(crate) setting: fn(&Dice<'_>) -> Setting,
    /// Injects faults while the clients live.
    pub(crate) course: fn(Arc<World>) -> BoxFuture<'static, ()>,
}

/// Plans for faults that need a script, or that suspend some promises.
const SPECIAL: [&Plan; 15] = [
    &operators::RIVALS,
    &operators::RETURNS,
    &operators::OVERLAP,
    &operators::MISTAKES,
    &clocks::JUMPS,
    &clocks::RATES,
    &erosion::PLAN,
    &deletions::PLAN,
    &setback::PLAN,
    &handoff_restore::PLAN,
    &swaps::PLAN,
    &growth::PLAN,
    &absences::PLAN,
    &jobs::PLAN,
    &identity::PLAN,
];

/// One of this many seeds has a special plan. Most others have the mixed plan.
const PERIOD: u64 = 5;
/// The plans repeat after this many seeds.
const CYCLE: u64 = PERIOD * SPECIAL.len() as u64;

pub(crate) fn all() -> impl Iterator<Item = &'static Plan> {
    [&mixed::PLAN, &routes::PLAN, &splits::PLAN, &waiters::PLAN].into_iter().chain(SPECIAL)
}

pub(crate) fn of(seed: u64) -> &'static Plan {
    match seed % CYCLE {
        47 => &waiters::PLAN,
        62 => &routes::PLAN,
        38 | 63 => &splits::PLAN,
        place if place % PERIOD == PERIOD - 1 => SPECIAL[(place / PERIOD) as usize],
        _ => &mixed::PLAN,
    }
}

/// Draws the setting of a seed. Work fails in about a quarter of the mixed runs.
pub(crate) fn setting_of(seed: u64, dice: &Dice<'_>) -> Setting {
    let mut setting = (of(seed).setting)(dice);
    // A long lock that is left to expire would outlast the run.
    if seed % PERIOD == 1 && !setting.has(Feature::LongTtl) {
        setting.features.push(Feature::FailingWork);
    }
    if seed.is_multiple_of(2 * PERIOD) && !setting.has(Feature::LongTtl) {
        setting.features.push(Feature::Reconnects);
    }
    // The prime spreads the tokens over all the features above and below.
    if seed % 7 == 6 && of(seed).name == mixed::PLAN.name {
        setting.features.push(Feature::WorkTokens);
    }
    if matches!(seed % 17, 2 | 3 | 5 | 7 | 11) && of(seed).name == mixed::PLAN.name {
        setting.features.push(Feature::Steps);
    }
    if matches!(seed % 23, 0 | 4 | 7 | 8 | 11 | 14) && of(seed).name == mixed::PLAN.name {
        setting.features.push(Feature::StatedSteps);
    }
    if matches!(seed % 37, 3 | 4 | 9 | 11 | 12 | 15 | 16 | 20) && suits_long_work(seed, &setting) {
        setting.features.push(Feature::LongSteps);
        setting.operations.extend([(6, Operation::Run), (6, Operation::Elect)]);
    }
    if matches!(seed % 41, 4 | 9 | 10 | 15 | 17 | 21 | 25 | 27) && suits_long_work(seed, &setting) {
        setting.features.push(Feature::CleanUps);
        setting.operations.push((12, Operation::Run));
    }
    if matches!(seed % 47, 7 | 9 | 10 | 11 | 12 | 14 | 16) && suits_long_work(seed, &setting) {
        setting.features.push(Feature::Transfers);
        setting.operations.extend([(12, Operation::Deploy), (6, Operation::Run)]);
    }
    if matches!(seed % 47, 14 | 16 | 21 | 24 | 25 | 27) && suits_long_work(seed, &setting) {
        add_schedules(dice, &mut setting);
    }
    // A rush needs permits that become free soon.
    let suits_long_delays =
        suits_long_work(seed, &setting) && setting.procedures.is_empty() && seed % PERIOD != 3;
    if matches!(seed % 47, 28 | 29 | 33 | 36 | 38 | 40) && suits_long_delays {
        setting.features.push(Feature::LongDelays);
    }
    // No known seed has one of these remainders. A delay of three long TTLs would outlast the run.
    if matches!(seed % 13, 4 | 5 | 10) && of(seed).name == mixed::PLAN.name && !setting.has(Feature::LongTtl)
    {
        setting.features.push(Feature::LatePolls);
    }
    if seed % 53 >= 50 && of(seed).name == mixed::PLAN.name {
        setting.features.push(Feature::Deductions);
    }
    if seed % 29 > 13 && of(seed).name == mixed::PLAN.name && setting.has(Feature::OncePer) {
        setting.features.push(Feature::RetryFailed);
    }
    if seed % 31 > 14 && of(seed).name == mixed::PLAN.name && setting.does(Operation::Revoke) {
        setting.features.push(Feature::ForceRevoke);
    }
    let has_right_clocks = setting.wrong_clocks.is_empty() && !setting.suffers(Trouble::StepTogether);
    if setting.has(Feature::ForceRevoke) && setting.has(Feature::LongDelays) && has_right_clocks {
        setting.features.push(Feature::MonotonicClocks);
    }
    if seed % PERIOD == 3 && setting.has(Feature::Semaphores) {
        setting.features.push(Feature::Rushes);
    }
    if seed % (4 * PERIOD) == 12 && setting.has(Feature::Semaphores) {
        setting.features.push(Feature::Floods);
    }
    let is_plain = setting.procedures.is_empty() && setting.capacities.is_empty();
    if seed % (4 * PERIOD) == 2 && of(seed).name == mixed::PLAN.name && is_plain {
        add_loops(dice, &mut setting);
    }
    if seed % 19 == 8 && of(seed).name == mixed::PLAN.name && is_plain && !setting.has(Feature::LongTtl) {
        add_standbys(dice, &mut setting);
    }
    if seed.is_multiple_of(2) && setting.servers() == 1 && setting.suffers(Trouble::Forget) {
        setting.troubles.push((20, Trouble::ForgetUnguarded));
    }
    setting
}

/// Whether work may outlast its validity. With long TTLs or in a burst, it would outlast the run.
fn suits_long_work(seed: u64, setting: &Setting) -> bool {
    of(seed).name == mixed::PLAN.name && !setting.has(Feature::LongTtl) && setting.capacities.is_empty()
}

/// Adds replicas of periodic jobs. A start is promised only on healthy nodes.
fn add_schedules(dice: &Dice<'_>, setting: &mut Setting) {
    // A period record in the other fleet binds nobody.
    if setting.has_procedure(Procedure::MixList) {
        return;
    }

    setting.operations.push((20, Operation::Schedule));
    setting.features.extend(dice.coin().then_some(Feature::RetryFailed));

    if dice.below(3) == 0 && setting.procedures.is_empty() {
        setting.network = Network::Slow;
        setting.troubles.clear();
    }
}

/// Lets the first client keep a lock busy, in a run that is long enough for its gaps.
fn add_loops(dice: &Dice<'_>, setting: &mut Setting) {
    setting.features.push(Feature::Loops);
    setting.steps = setting.steps.max(24);
    setting.clients[0].tasks = 1;

    // Short waits only have to succeed on healthy nodes, and if they last several round trips.
    if dice.below(3) > 0 {
        setting.network = Network::Slow;
        setting.troubles.clear();
        setting.clients[0].distances.clear();
    }

    for client in &mut setting.clients {
        client.acquire_interval = Duration::from_millis(dice.one_of(&[20, 100, 200, 200]));
    }
}

/// Makes most calls campaigns that wait for long enough to see their leader fail.
fn add_standbys(dice: &Dice<'_>, setting: &mut Setting) {
    setting.features.extend([Feature::Standbys, Feature::FailingWork, Feature::Heartbeats]);
    setting.features.extend(dice.coin().then_some(Feature::WorkTokens));
    setting.operations.push((200, Operation::Elect));
    setting.steps = setting.steps.max(48);

    // Only healthy standbys are promised a turn.
    if dice.below(3) > 0 {
        setting.network = Network::Slow;
        setting.troubles.clear();
        setting
            .features
            .retain(|feature| ![Feature::Cancel, Feature::Stall, Feature::LatePolls].contains(feature));
    }

    let has_queue = dice.coin();
    setting.features.retain(|feature| *feature != Feature::WaitQueue);
    setting.features.extend(has_queue.then_some(Feature::WaitQueue));
    for client in &mut setting.clients {
        client.name = Some(0);
        client.tasks = 1;
        client.rounds = 40;
        client.think = 50;
        client.wait = 2_000..5_000;
        client.wait_queue = has_queue;
    }
}

/// Maps 0, 1, 2 and so on to the seeds of a plan.
pub(crate) fn seeds_of(plan: &str) -> impl Fn(u64) -> u64 + Sync + use<> {
    let first: Vec<_> = (0..CYCLE).filter(|&seed| of(seed).name == plan).collect();
    assert!(!first.is_empty(), "there is no plan {plan:?}");
    move |number| number / first.len() as u64 * CYCLE + first[number as usize % first.len()]
}

/// The script of most plans: the faults and operator actions that the setting lists.
fn troubles(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        select(pin!(world.trouble()), pin!(world.operate())).await;
    })
}

pub(crate) struct Dice<'a>(pub(crate) &'a VirtualEnv);

impl Dice<'_> {
    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.0.random() % bound
    }

    pub(crate) fn one_of<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    pub(crate) fn coin(&self) -> bool {
        self.below(2) == 0
    }

    /// A rate error of at most so many parts per million.
    fn rate(&self, most: u64) -> i32 {
        self.below(2 * most + 1) as i32 - most as i32
    }

    pub(crate) fn weighted<T: Copy>(&self, choices: &[(u64, T)]) -> Option<T> {
        let mut left = self.below(choices.iter().map(|(weight, _)| weight).sum::<u64>().max(1));
        choices.iter().find_map(|&(weight, choice)| {
            let is_hit = left < weight;
            left = left.saturating_sub(weight);
            is_hit.then_some(choice)
        })
    }

    pub(crate) fn millis_in(&self, range: &Range<u64>) -> Duration {
        Duration::from_millis(range.start + self.below(range.end - range.start))
    }

    /// The same configuration for all, with clocks of their own.
    fn alike(&self, count: usize, base: &Profile) -> Vec<Profile> {
        (0..count).map(|_| Profile { rate_ppm: self.rate(4_500), ..base.clone() }).collect()
    }
}

/// A setting without faults, which plans modify.
fn quiet(dice: &Dice<'_>, nodes: usize, longest_ttl: Duration, clients: Vec<Profile>) -> Setting {
    Setting {
        nodes,
        spare: 0,
        procedures: Vec::new(),
        wrong_clocks: Vec::new(),
        other_fleet_lag: Duration::ZERO,
        names: 2,
        operations: vec![(1, Operation::Acquire)],
        features: vec![Feature::Cancel],
        old_group: "old",
        tracks_health: false,
        longest_ttl,
        init: true,
        nodes_keep: false,
        tells: dice.coin(),
        node_rates: Vec::new(),
        capacities: Vec::new(),
        clients,
        late: 1,
        network: Network::Bad,
        dead_node: None,
        troubles: Vec::new(),
        steps: 30,
        recovery: Duration::from_secs(10),
    }
}
