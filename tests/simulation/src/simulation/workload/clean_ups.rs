//! Work that reaches its stop margin, and may clean up then.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};

use super::Process;
use super::caller::Holder;
use crate::simulation::faults::Trouble;

/// The run's own script mends all links from time to time, so an outage is renewed this often.
const CUT_INTERVAL: Duration = Duration::from_millis(50);

impl Process {
    /// Works for about `time`. If it is told to stop first, it cleans up, perhaps for too long.
    pub(super) async fn work_with_clean_up(&self, holder: &Holder, time: Duration) {
        let dice = self.world.dice();
        let ttl = holder.held().ttl().get();

        let outage = self.draw_outage(2 * ttl);
        let work = self.during_outage(outage, self.rest(time + outage));
        let notice = async {
            match dice.below(3) {
                0 => drop(holder.stop_requested().await),
                1 => holder.at_risk(ttl / dice.one_of(&[2, 4, 10])).await,
                _ => holder.lost().await,
            }
        };

        let is_told = matches!(select(pin!(notice), pin!(work)).await, Either::Left(_));
        if is_told {
            self.rest(ttl / dice.one_of(&[2, 8, 50])).await;
        }
    }

    /// The length of an outage that work brings with it, because the faults of a run rarely last
    /// for a validity. Often zero.
    pub(super) fn draw_outage(&self, longest: Duration) -> Duration {
        if !self.world.setting.suffers(Trouble::Partition) || self.world.below(3) > 0 {
            return Duration::ZERO;
        }

        self.world.millis(longest.as_millis() as u64)
    }

    /// Runs `work`, and cuts this client off from all nodes for at least the first `outage` of it.
    pub(super) async fn during_outage<T>(&self, outage: Duration, work: impl Future<Output = T>) -> T {
        let end = self.locks.env().now() + outage;
        let cut = async {
            while self.locks.env().now() < end && !self.world.is_calm() {
                self.world.see(self.client, &[]);
                self.rest(CUT_INTERVAL).await;
            }
            pending().await
        };

        select(pin!(work), pin!(cut)).await.factor_first().0
    }
}
