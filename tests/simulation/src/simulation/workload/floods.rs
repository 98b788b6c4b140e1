//! More brief calls for one name than it can serve.

use std::time::Duration;

use futures::future::join_all;

use super::Process;
use crate::simulation::call::{Kind, Method, Request, Target};

/// Half of them wait at a time, which is enough for a local queue to shed the late ones.
const CALLS: u32 = 28;
const WAIT_LIMIT: Duration = Duration::from_millis(140);

impl Process {
    /// Makes many equal calls from the start of the next period on, when other clients may do the
    /// same.
    pub(super) async fn flood(&self) {
        self.await_period().await;

        let request = &self.draw_flood_request();
        let hold = Duration::from_millis(self.world.dice().one_of(&[5, 20, 40]));
        let calls = (0..CALLS).map(|index| async move {
            self.rest(2 * WAIT_LIMIT * index / CALLS).await;

            let Some((holders, guards)) = self.obtain(request).await else { return };
            self.within(hold, holders[0].lost()).await;
            drop(holders);
            drop(guards);
        });
        self.as_crowd(join_all(calls)).await;
    }

    fn draw_flood_request(&self) -> Request {
        let drawn = self.draw_request(Method::Acquire);
        if self.world.dice().coin() {
            return Request { wait: WAIT_LIMIT, at_least: Duration::ZERO, ..drawn };
        }

        // Callers with retries compete for spare slots.
        let targets = vec![Target::new(&self.world.names[0], Kind::Semaphore(3))];
        Request { targets, retries: Some(3), at_least: Duration::ZERO, ..drawn }
    }
}
