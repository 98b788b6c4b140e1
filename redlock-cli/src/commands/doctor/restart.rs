//! The cost of a restart: for each node, and for the locks of the fleet.

use std::time::Duration;

use redlock::preflight::{Report, RestartCost, RestartEffect};
use serde_json::{Value, json};

use crate::duration::{millis, readable};

/// Paragraphs in the format of the report. Nodes with the same cost share one.
pub(super) fn text(report: &Report) -> String {
    let costs = report.restart_costs();
    let mut text = String::new();
    for (cost, nodes) in group_by_cost(costs) {
        let whom = match nodes[..] {
            [one] => one.to_owned(),
            _ if nodes.len() == costs.len() => format!("each of the {} nodes", nodes.len()),
            _ => format!("each of {}", nodes.join(", ")),
        };
        let effect = match cost.effect {
            RestartEffect::Nothing => "grants at once after a restart".to_owned(),
            RestartEffect::Quarantine { lasts, .. } => {
                format!("grants no new locks for {} after a restart", readable(lasts))
            }
            RestartEffect::LostLocks => "can grant a held lock again after a restart".to_owned(),
            _ => "cannot be used".to_owned(),
        };
        text += &format!("restart  {whom}\n         {effect}: {}\n", cost.reason);
        text.extend(cost.advice.iter().map(|advice| format!("         -> {advice}\n")));
    }

    // The figures of the fleet assume that all other nodes vote.
    if costs.iter().all(is_known)
        && let Some(all) = Quarantines::of(report)
    {
        text += &format!("restart  {}\n", all.sentence(report));
    }

    if forgets_periods(report) {
        text += "restart  --once-per jobs can run again if all nodes restart together.\n";
        text += "         -> use servers with `appendonly yes`\n";
        if costs.len() > 1 {
            text += "         -> such jobs need +scan here, and `redlock wait` between two restarts\n";
        }
    }
    text
}

/// Each known cost, with the nodes that have it.
fn group_by_cost(costs: &[RestartCost]) -> Vec<(&RestartCost, Vec<&str>)> {
    let mut groups: Vec<(&RestartCost, Vec<&str>)> = Vec::new();
    for cost in costs.iter().filter(|cost| cost.effect != RestartEffect::Unknown) {
        match groups.iter_mut().find(|(known, _)| is_same_cost(known, cost)) {
            Some((_, nodes)) => nodes.push(&cost.node),
            None => groups.push((cost, vec![&cost.node])),
        }
    }
    groups
}

fn is_same_cost(one: &RestartCost, other: &RestartCost) -> bool {
    one.effect == other.effect && one.reason == other.reason && one.advice == other.advice
}

pub(super) fn json(report: &Report) -> Value {
    let all = Quarantines::of(report).unwrap_or_default();
    let are_known = report.restart_costs().iter().all(is_known);
    json!({
        "outage_ms": are_known.then(|| millis(all.outage(report))),
        "paced_ms": are_known.then(|| millis(all.sum)),
        "nodes": report.restart_costs().iter().map(node_json).collect::<Vec<_>>(),
    })
}

fn node_json(cost: &RestartCost) -> Value {
    let (effect, quarantine) = match cost.effect {
        RestartEffect::Nothing => ("nothing", Some(Duration::ZERO)),
        RestartEffect::Quarantine { lasts, .. } => ("quarantine", Some(lasts)),
        RestartEffect::LostLocks => ("lost_locks", Some(Duration::ZERO)),
        RestartEffect::Unusable => ("unusable", None),
        _ => ("unknown", None),
    };

    json!({
        "address": &*cost.node,
        "effect": effect,
        "quarantine_ms": quarantine.map(millis),
        "why": cost.reason,
        "advice": cost.advice,
    })
}

fn is_known(cost: &RestartCost) -> bool {
    !matches!(cost.effect, RestartEffect::Unknown | RestartEffect::Unusable)
}

/// Whether every node may restart empty. Holders restore their locks then, but nobody restores a
/// period.
fn forgets_periods(report: &Report) -> bool {
    report.restart_costs().iter().all(|cost| cost.loses_periods)
}

/// The quarantines of a restart of all nodes.
#[derive(Default)]
struct Quarantines {
    count: usize,
    each: Duration,
    /// The length of a quarantine while too few other nodes reply.
    at_most: Duration,
    sum: Duration,
}

impl Quarantines {
    /// `None` if no restart costs one.
    fn of(report: &Report) -> Option<Self> {
        let mut all = Self::default();
        for cost in report.restart_costs() {
            if let RestartEffect::Quarantine { lasts, at_most } = cost.effect {
                all = Self { count: all.count + 1, each: lasts, at_most, sum: all.sum.saturating_add(lasts) };
            }
        }
        (all.count > 0).then_some(all)
    }

    /// The time without new locks if all nodes restart at once.
    fn outage(&self, report: &Report) -> Duration {
        if self.count > spare(report) { self.each } else { Duration::ZERO }
    }

    fn sentence(&self, report: &Report) -> String {
        let each = readable(self.each);
        let sum = readable(self.sum);
        let pace = format!("Run `redlock wait` after each restart; expect at least {sum} in total.");
        match spare(report) {
            0 => format!(
                "Each such restart stops all new locks for {each}. Run `redlock wait` after each one."
            ),
            _ if self.outage(report).is_zero() => format!("The other nodes still form a quorum. {pace}"),
            spare => format!(
                "{} back-to-back restarts stop all new locks for up to {each}, or {} while a node is down. {pace}",
                spare + 1,
                readable(self.at_most)
            ),
        }
    }
}

/// The number of nodes that a quorum does not need.
fn spare(report: &Report) -> usize {
    report.quorum().nodes().saturating_sub(report.quorum().size())
}
