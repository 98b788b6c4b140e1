//! Nodes miss the releases of long keys, and the last phase of such a run shows that the ordinary use
//! of a name removes them.
//!
//! A client is told that a missed release has worked. So it does not repeat it, just like a process
//! that exits before the node returns.

use std::sync::Arc;
use std::time::Duration;

use redlock::env::Env as _;
use redlock::{LockName, OwnerToken};

use super::call::Action;
use super::scene::{Scene, time_of};
use super::spy::Group;
use super::workload::Feature;
use super::world::World;

/// The pause between two uses of a name.
const USE_INTERVAL: Duration = Duration::from_millis(500);
/// A key with at most this much more than the longest TTL is left to expire.
const SHORT_KEY_MARGIN: Duration = Duration::from_secs(4);

impl Scene {
    /// Decides whether a node misses this release. One node does so for half of the long leases.
    pub(super) fn misses_release(&mut self, process: Option<usize>, node: usize, owner: &OwnerToken) -> bool {
        let nodes = self.nodes().len();
        let is_long = self.latest_hold_of(owner).is_some_and(|hold| self.has_long_delay(hold));
        let Some(lease) = self.leases.get_mut(owner).filter(|_| is_long && nodes > 2) else { return false };

        let is_own = process == Some(lease.process) && lease.group == Group::Main;
        if !is_own || lease.missed_by.is_some() || lease.number % (2 * nodes) != node {
            return false;
        }

        lease.missed_by = Some(node);
        true
    }

    /// The long keys that have remained because of a missed release: node and name. Permits are left
    /// out, because no call can choose its slot.
    fn strays(&self) -> Vec<(usize, LockName)> {
        let is_stray = |&(node, name, owner): &(usize, &LockName, OwnerToken)| {
            let horizon = time_of(&self.nodes[node]) + self.setting.longest_ttl + SHORT_KEY_MARGIN;
            let is_long =
                self.promised(node, name).any(|promise| promise.owner == owner && promise.until > horizon);
            let is_missed = self.leases.get(&owner).is_some_and(|lease| lease.missed_by == Some(node));

            is_long && is_missed && self.latest_hold_of(&owner).is_some_and(|hold| self.is_stray(hold, owner))
        };
        self.stored()
            .filter(|(_, name, _)| name.permit().is_none())
            .filter(is_stray)
            .map(|(node, name, _)| (node, name.clone()))
            .collect()
    }
}

impl World {
    /// Lets nodes miss some more releases, and then uses each name with a stray key until that is gone.
    /// In half of the runs, each use has a new process.
    pub(crate) async fn expect_no_strays(self: &Arc<Self>) {
        if !self.setting.has(Feature::LongDelays) || !self.can_judge_strays() {
            return;
        }

        let crashed = self.ledger.now().scene.crashed.clone();
        let alive = (0..crashed.len()).filter(|&client| !crashed[client]);
        let Some(client) = alive.max_by_key(|&client| self.clients[client].env.wall_micros()) else { return };
        let world = Arc::clone(self);
        self.clients[client].env.run(async move { world.remove_strays(client).await }).await;
    }

    /// A node with a wrong clock has no vote, and may be the one that decides.
    fn can_judge_strays(&self) -> bool {
        self.ledger.now().scene.clock_error().is_zero()
    }

    async fn remove_strays(self: &Arc<Self>, client: usize) {
        let Some(mut process) = self.try_start(client, Action::Build).await else { return };
        for name in &self.names {
            process.use_key(name, self.setting.longest_delay()).await;
        }

        let strays = || self.ledger.now().scene.strays();
        if strays().is_empty() {
            return;
        }

        // Only a stamp shows a new process that the key is old, and only if its writer's clock is not ahead.
        let wall_clock = || self.clients[client].env.wall_micros();
        let sees_ages = self.clients.iter().all(|other| other.env.wall_micros() <= wall_clock());
        let has_short_lives = sees_ages && self.dice().coin();
        let deadline = self.sim.now() + self.recovery_bound();
        while let found @ [(node, name), ..] = &strays()[..] {
            if self.sim.now() > deadline {
                return self.ledger.violate("no stray key", format!("node {node} still keeps {name:?}"));
            }

            for (_, name) in found {
                process.use_key(name, Duration::ZERO).await;
            }
            if has_short_lives {
                process.shut_down(Duration::from_secs(1)).await;
                let Some(next) = self.try_start(client, Action::Build).await else { return };
                process = next;
            }
            self.sim.sleep(USE_INTERVAL).await;
        }

        self.ledger.count(if has_short_lives {
            "stray keys removed by short processes"
        } else {
            "stray keys removed"
        });
    }
}
