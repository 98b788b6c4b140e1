//! The mixed workload, while distances and capacities rise and fall, delays vary, and the nodes
//! stall.
//!
//! The first client also holds many locks, and has steady traffic. All times are 0.4 times the
//! defaults.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, join};
use redlock::Instant;

use super::mixed::complete;
use super::operators::running_fleet;
use super::{Dice, Plan};
use crate::simulation::event::Event;
use crate::simulation::network::Cut;
use crate::simulation::setting::{Lifetime, Network, Setting};
use crate::simulation::workload::{FailedCall, Operation, Process, Traffic};
use crate::simulation::world::{AMPLE_CAPACITY, World};

pub(super) const PLAN: Plan = Plan { name: "routes", setting, course };

const MS: Duration = Duration::from_millis(1);
const TTL: Duration = Duration::from_secs(4);
const NODE_TIMEOUT: Duration = Duration::from_millis(200);
/// In milliseconds. With its jitter, the longest is a third of the node timeout.
const ROUND_TRIPS: [u32; 5] = [1, 1, 20, 40, 55];
/// The time in which a client must adapt to a change.
const ADAPTATION: Duration = Duration::from_millis(1_200);
/// The traffic runs for this time before a change.
const LEAD: Duration = Duration::from_millis(100);
const HELD_LOCKS: usize = 300;
/// Requests a second. The first carries only the renewals, and the second all traffic.
const CAPACITIES: [u32; 2] = [1_000, AMPLE_CAPACITY];

/// A change of the conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Distance,
    /// The capacity falls for a while.
    Capacity,
    /// All nodes hang for a while.
    Stall,
    /// Each request has a delay of its own.
    Jitter,
    /// The longest and the shortest route take turns.
    Alternation,
}

const CHANGES: [Change; 6] = [
    Change::Distance,
    Change::Distance,
    Change::Capacity,
    Change::Stall,
    Change::Jitter,
    Change::Alternation,
];

fn setting(dice: &Dice<'_>) -> Setting {
    let mut setting = Setting {
        nodes: 3,
        longest_ttl: TTL,
        network: Network::Slow,
        tracks_health: false,
        troubles: Vec::new(),
        capacities: vec![CAPACITIES[1]; 3],
        ..running_fleet(dice)
    };
    setting.operations.retain(|(_, operation)| *operation != Operation::Shutdown);
    let mut setting = complete(dice, setting, &[]);
    for client in &mut setting.clients {
        (client.usual_ttl, client.node_timeout, client.rounds) = (TTL, Some(NODE_TIMEOUT), 6);
        client.distances = vec![MS / 2; 3];
        // A campaign takes three round trips.
        client.ttl.start = 600;
        // A client may have room for only one round at a time.
        client.traffic.wait = 1_500 * MS;
    }
    let busy = &mut setting.clients[0];
    (busy.lifetime, busy.max_rounds) = (Lifetime::Service, None);
    busy.traffic = Traffic { calls: 200, interval: 2 * MS, wait: MS * dice.one_of(&[0, 250, 400]) };
    setting
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let busy = world.first_processes()[0].upgrade().expect("a service keeps its process");
        let guards = busy.as_crowd(busy.hold_many(HELD_LOCKS)).await.expect("the nodes are healthy");
        for _ in 0..3 {
            let change = world.dice().one_of(&CHANGES);
            if let Err(what) = busy.as_crowd(world.serve_during(change, &busy)).await {
                return world.ledger.violate("adaptation", format!("{change:?}: {what}"));
            }
        }
        let lost = guards.iter().filter(|guard| !guard.is_valid()).count();
        if lost > 0 {
            world.ledger.violate("adaptation", format!("{lost} of {HELD_LOCKS} held locks are lost"));
        }
    })
}

impl World {
    /// Requires that 99 % of the calls are served once the client has adapted.
    async fn serve_during(&self, change: Change, busy: &Process) -> Result<(), String> {
        let traffic = self.setting.clients[0].traffic;
        let lasts = MS * if change == Change::Stall { 100 + self.below(220) as u32 } else { 400 };
        let (adapted, checked) = (LEAD + lasts + ADAPTATION, traffic.calls);
        let calls = adapted.div_duration_f64(traffic.interval) as u32 + checked;
        let was_near = (0..self.nodes.len()).all(|node| self.distance(0, node) < Some(MS));
        let end = self.sim.now() + traffic.interval * calls;
        let (failed, ()) =
            join(busy.offer(Traffic { calls, ..traffic }), self.change(change, lasts, end)).await;

        let late: Vec<_> = failed.iter().filter(|call| call.began >= adapted).collect();
        if late.len() * 100 > checked as usize {
            return Err(format!("{} of {checked} calls fail, such as {:?}", late.len(), late[0]));
        }
        // Near nodes clear the backlog of a stall at once.
        let is_hasty = |call: &&FailedCall| call.error.is_overloaded() && call.took < traffic.wait * 4 / 5;
        match failed.iter().find(is_hasty).filter(|_| change == Change::Stall && was_near) {
            Some(call) => Err(format!("a call gives up early: {call:?}")),
            None => Ok(()),
        }
    }

    /// A delay varies until `end`. The other changes take the time `lasts`.
    async fn change(&self, change: Change, lasts: Duration, end: Instant) {
        let (dice, nodes) = (self.dice(), 0..self.nodes.len());
        self.sim.sleep(LEAD).await;
        match change {
            Change::Distance => {
                let common = dice.one_of(&ROUND_TRIPS);
                let draw = |_| MS / 2 * if dice.below(4) == 0 { dice.one_of(&ROUND_TRIPS) } else { common };
                let goals: Vec<_> = nodes.map(draw).collect();
                let steps = dice.one_of(&[1, 20]);
                for left in (1..=steps).rev() {
                    self.sim.sleep(lasts / steps).await;
                    for (node, &goal) in goals.iter().enumerate() {
                        let distance = self.distance(0, node).expect("a fixed distance");
                        self.reroute(node, (distance * (left - 1) + goal) / left);
                    }
                }
            }
            Change::Capacity => {
                for capacity in CAPACITIES {
                    self.ledger.tell(&Event::Fault(format_args!("nodes run {capacity} requests a second")));
                    self.ledger.now().scene.load.servers.iter().for_each(|node| node.set_capacity(capacity));
                    self.sim.sleep(lasts).await;
                }
            }
            Change::Stall => {
                nodes.for_each(|node| self.cut_all(node, Cut::Hung));
                self.sim.sleep(lasts).await;
                self.mend();
            }
            Change::Jitter => {
                self.ledger.count("a delay that varies");
                let before = self.has_jitter.swap(true, Ordering::Relaxed);
                self.set_round_trip(ROUND_TRIPS[4]);
                self.sim.sleep(end.saturating_since(self.sim.now())).await;
                self.has_jitter.store(before, Ordering::Relaxed);
                self.mend();
            }
            Change::Alternation => {
                self.ledger.count("a delay that varies");
                let phases = [
                    (ROUND_TRIPS[4], dice.millis_in(&(40..400))),
                    (ROUND_TRIPS[0], dice.millis_in(&(20..200))),
                ];
                for (round_trip, time) in phases.into_iter().cycle().take_while(|_| self.sim.now() < end) {
                    self.set_round_trip(round_trip);
                    self.sim.sleep(time).await;
                }
            }
        }
    }

    fn set_round_trip(&self, millis: u32) {
        (0..self.nodes.len()).for_each(|node| self.reroute(node, MS / 2 * millis));
    }
}
