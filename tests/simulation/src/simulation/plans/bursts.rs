//! The mixed workload with bursts, on nodes that each have their own distance and capacity.

use std::time::Duration;

use super::Dice;
use super::mixed::{complete, draft};
use crate::simulation::setting::{Network, Setting};
use crate::simulation::workload::{Feature, Operation};

pub(super) fn setting(dice: &Dice<'_>) -> Setting {
    // Short bursts saturate small capacities, which keeps a seed cheap.
    let mut setting = Setting { network: Network::Slow, init: true, ..draft(dice, true) };
    setting.capacities = (0..setting.nodes).map(|_| dice.one_of(&[500, 1_000, 2_000, 5_000])).collect();
    if !setting.has(Feature::Distances) {
        setting.features.push(Feature::Distances);
    }
    let weights: u64 = setting.operations.iter().map(|(weight, _)| weight).sum();
    setting.operations.push((weights.div_ceil(5), Operation::Burst));
    let mut setting = complete(dice, setting, &[]);
    let node_timeout = dice.coin().then_some(Duration::from_millis(150));
    for client in &mut setting.clients {
        client.rounds = 6_usize.div_ceil(client.tasks);
        client.node_timeout = node_timeout.or(client.node_timeout);
        if client.usual_ttl < Duration::from_secs(1) {
            // Queues blur the readings of clocks, so the drift allowance is as large as by default.
            (client.usual_ttl, client.drift_factor) = (Duration::from_secs(1), 0.1);
        }
        // A healthy round trip includes a short queue.
        client.distances.iter_mut().for_each(|distance| *distance = Duration::from_millis(8).min(*distance));
    }
    setting
}
