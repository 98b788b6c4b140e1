//! Tasks that keep one lock busy until their process leaves a gap for others.

use std::time::Duration;

use futures::future::join_all;

use super::Process;
use crate::simulation::call::{Kind, Request, Target};

/// Long enough for the gap of a lock with a wait queue.
const DURATION: Duration = Duration::from_millis(2_500);

impl Process {
    /// Runs a few loops on the name that others use least.
    pub(super) async fn keep_busy(&self) {
        let dice = self.world.dice();
        let wait = Duration::from_millis(dice.one_of(&[80, 120, 150, 200]));
        let waits = [wait, wait, dice.one_of(&[wait, wait, Duration::from_secs(1)])];

        let tasks = dice.one_of(&[1, 2, 3, 3]);
        join_all(waits[..tasks].iter().map(|&wait| self.lock_in_loop(wait))).await;
    }

    async fn lock_in_loop(&self, wait: Duration) {
        let world = &self.world;
        let target = Target::new(&world.names[world.names.len() - 1], Kind::Lock);
        let request = Request::new(target, self.profile().usual_ttl, wait);

        let end = world.sim.now() + DURATION;
        while world.sim.now() < end && !world.is_calm() && !self.must_restart() {
            let held = self.take(request.clone()).await;
            self.rest(Duration::from_millis(10) + world.millis(20)).await;
            drop(held);
        }
    }
}
