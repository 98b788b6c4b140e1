//! A node loses its data while another is down. The remaining nodes grant again, and tokens rise.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{Dice, Plan, quiet};
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "absences", setting, course };

/// Longer than the one second by which counters can normally lead the clock.
const TTL: u64 = 3_000;

fn setting(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 100..4 * TTL, rounds: 0, ..Profile::new(TTL..TTL + 1) };
    let clients = dice.alike(2, &base);
    let mut setting = quiet(dice, 3, Duration::from_millis(TTL), clients);
    setting.names = 1;
    setting.late = 0;
    setting.network = Network::Slow;
    setting.recovery = Duration::from_secs(20);
    setting
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let first = world.any_node();
        let [forgets, stays, away] = [0, 1, 2].map(|next| (first + next) % 3);
        match world.below(3) {
            // Tokens lead the clock by less than twice the longest TTL.
            0 => {
                let ahead = 1_000 * (TTL + 1_500 + world.below(TTL - 1_800)) as i64;
                world.set_all(ahead).await;
                world.hold_on(&[forgets, away]).await;
                world.ledger.now().scene.excuse();
                world.nodes.iter().for_each(|node| node.node.step_clock(-ahead));
                world.ledger.now().scene.excuse();
            }
            // Tokens are far ahead, but nobody acquires until the node that stores them has
            // returned.
            1 => {
                let ahead = 10_000_000 + world.below(60_000_000) as i64;
                world.set_all(ahead).await;
                world.hold_on(&[forgets, away]).await;
                world.set_all(-ahead).await;
                world.show(&[forgets, stays]);
                world.forget(forgets);
                world.sim.sleep(Duration::from_millis(TTL * 5 / 2)).await;
                world.show(&[0, 1, 2]);
                world.sim.sleep(Duration::from_millis(TTL)).await;
                world.show(&[forgets, stays]);
                return world.must_hold().await;
            }
            // The node that will be down has a wrong clock, which stays uncorrected.
            _ => {
                let ahead = 1_000 * (3 * TTL + world.below(60_000)) as i64;
                world.nodes[away].node.step_clock(ahead);
                world.sim.sleep(Duration::from_millis(TTL * 4)).await;
                world.hold_on(&[forgets, away]).await;
            }
        }
        world.show(&[forgets, stays]);
        world.forget(forgets);
        world.must_hold().await;
    })
}

impl World {
    /// Lets all clients reach only these nodes.
    fn show(&self, nodes: &[usize]) {
        (0..self.clients.len()).for_each(|client| self.see(client, nodes));
    }

    /// Tries to hold the lock briefly on only these nodes.
    async fn hold_on(self: &Arc<Self>, nodes: &[usize]) {
        self.show(nodes);
        if let Some(guard) = self.take(0, 0).await {
            self.give_back(0, guard).await;
        }
        self.show(&[0, 1, 2]);
    }

    /// Requires that a free lock is granted, because a majority is up.
    async fn must_hold(self: &Arc<Self>) {
        match self.take(1, 0).await {
            Some(guard) => self.give_back(1, guard).await,
            None => self.ledger.violate("majority", "two nodes of three are up, and give no lock".to_owned()),
        }
    }
}
