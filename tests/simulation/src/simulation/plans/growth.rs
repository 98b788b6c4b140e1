//! Two nodes are added to three while the operator does not reach one of these. One client is not
//! restarted, and sees that node and another one, which loses its data.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join};

use super::{Dice, Plan, quiet};
use crate::simulation::setting::{Network, Profile, Setting};
use crate::simulation::world::World;

pub(super) const PLAN: Plan = Plan { name: "growth", setting, course };

const OLD: usize = 0;
const NEW: usize = 1;

fn setting(dice: &Dice<'_>) -> Setting {
    let longest = 500 + 100 * dice.below(4);
    let ttl = longest * 6 / 10..longest;
    let base = Profile { usual_ttl: Duration::from_millis(longest), rounds: 1_000, ..Profile::new(ttl) };
    let base = Profile { name: Some(0), wait: 100..1_000, hold: (300, 1_000), ..base };
    let mut setting = quiet(dice, 3, Duration::from_millis(longest), dice.alike(2, &base));
    setting.names = 1;
    setting.late = 0;
    setting.spare = 2;
    setting.network = dice.one_of(&[Network::Slow, Network::Forgetful]);
    setting
}

fn course(world: Arc<World>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let first = world.below(3) as usize;
        let [cut_off, forgets, stays] = [0, 1, 2].map(|next| (first + next) % 3);
        world.see(OLD, &[cut_off, forgets]);
        world.see(NEW, &[stays, 3, 4]);
        world.console.hide(Some(cut_off));
        let longest = world.setting.longest_ttl;
        let operator = Arc::clone(&world);
        let changes = async move {
            for node in [3, 4] {
                let Some(change) = operator.open_set(node).await else { return };
                operator.reconfigure(NEW);
                operator.finish_set(&change).await;
            }
        };
        let comes_back = async {
            world.sim.sleep(longest * 12 + world.millis(2_000)).await;
            world.console.hide(None);
        };
        let troubles = async {
            world.sim.sleep(longest * 5 + world.millis(3_000)).await;
            world.forget(forgets);
        };
        join(changes, join(comes_back, troubles)).await;
        world.sim.sleep(longest * 4).await;
        world.mend();
    })
}
