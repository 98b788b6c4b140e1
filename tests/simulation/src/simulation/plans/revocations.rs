//! An operator revokes the lock of a client that takes its time to stop, while others want it. Sometimes only one node hears of it, and
//! sometimes a node loses its memory meanwhile.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join};
use redlock::node::{Node, RevokeRequest};
use redlock::testing::owner_of;
use redlock::{Holding, LockGuard, RevokeError, Ttl};

use super::{Dice, Plan, quiet};
use crate::simulation::event::Event;
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "revocations", setting, course };

const TTL: u64 = 1_000;
// The clients.
const HOLDER: usize = 0;
const OPERATOR: usize = 1;
const OTHER: usize = 2;

fn setting(dice: &Dice<'_>) -> Setting {
    let base = Profile { wait: 10..2 * TTL, rounds: 0, ..Profile::new(TTL..TTL + 1) };
    let clients = dice.alike(3, &base);
    let mut setting = quiet(dice, dice.one_of(&[1, 3, 5]), Duration::from_millis(TTL), clients);
    setting.late = 0;
    setting.network = dice.one_of(&[Network::Slow, Network::Forgetful]);
    setting
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        for _ in 0..4 {
            let Some(guard) = world.take(HOLDER, 0).await else { continue };
            let hold = world.ledger.now().scene.holds.len() - 1;
            world.sim.sleep(world.millis(TTL)).await;
            if world.below(3) == 0 {
                world.forget(world.any_node());
            }
            let reaches_one = world.below(2) == 0;
            let revoking =
                async { if reaches_one { world.revoke_on_one(&guard).await } else { world.revoke().await } };
            let (revoked, others) = join(revoking, world.take(OTHER, 0)).await;
            if matches!(revoked, Ok(Some(_))) && guard.is_valid() {
                let what = format!("{:?} was revoked, and its holder believes in it", guard.name());
                world.ledger.violate("revocation", what);
            }
            world.give_back(HOLDER, guard).await;
            world.ledger.tell(&Event::LetGo { hold });
            if let Some(others) = others {
                world.give_back(OTHER, others).await;
            }
            world.all_admitted().await;
        }
    })
}

impl World {
    /// The operator tells whoever holds the first name to stop.
    async fn revoke(self: &Arc<Self>) -> Result<Option<Holding>, RevokeError> {
        let locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner)[OPERATOR].clone();
        let revoking = locks.revoke(self.names[0].clone());
        self.clients[OPERATOR].env.run(revoking).await.unwrap_or(Ok(None))
    }

    /// The operator reaches a single node, so that it cannot say that the lock was revoked.
    async fn revoke_on_one(self: &Arc<Self>, guard: &LockGuard) -> Result<Option<Holding>, RevokeError> {
        let node = Arc::clone(&self.nodes[self.any_node()]);
        let ttl = Ttl::new(Duration::from_millis(TTL)).expect("a good TTL");
        let deadline = crate::simulation::scene::time_of(&node.node).saturating_add(Duration::from_secs(1));
        let request = RevokeRequest::new(self.names[0].clone(), owner_of(guard), ttl, deadline);
        // A node without a memory that was judged refuses, as it may.
        drop(node.revoke(request).await);
        Ok(None)
    }
}
