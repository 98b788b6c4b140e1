//! The guard of a lock that has a lease in each of two groups of nodes.

use super::{Held, LockGuard};
use crate::compact::{join_all, shareable};
use crate::engine::hold::error::ReleaseError;
use crate::engine::hold::lease::HoldHandle;
use crate::protocol::safety::lease::{Event, Standing};

impl LockGuard {
    /// Combines two guards that hold the same name in two groups of nodes.
    pub(crate) fn and(mut self, mut second: Self) -> Self {
        self.held.holds.extend(second.holds().cloned());
        self.leases.append(&mut second.leases);

        self.held.holds[0].lease.env().spawn(Box::pin(spread_loss(self.held())));
        self
    }

    /// The standing of both leases together, which each needs for its end. `None` for a lock with
    /// one lease.
    pub(super) fn standing_of_groups(&self) -> Option<Standing> {
        if self.leases.len() < 2 {
            return None;
        }

        self.holds().filter_map(HoldHandle::standing).reduce(Standing::and)
    }

    pub(super) fn release_in_groups(&mut self) -> impl Future<Output = Result<(), ReleaseError>> {
        let groups = self.standing_of_groups();
        let leases = self.leases.iter_mut().zip(&self.held.holds);
        let releases = join_all(leases.map(|(lease, hold)| lease.release(hold, groups)));
        shareable(Box::pin(async { combine_releases(releases.await) }))
    }
}

/// Waits for a loss in one group, and ends the leases in the other once no work token is left.
/// They would otherwise be renewed for as long as the lost guard exists.
async fn spread_loss(held: Held) {
    let Some(reason) = held.lost().await else { return };

    // The other group can still keep rivals away from work that cannot be cancelled.
    held.work_ended().await;

    for hold in held.holds.iter().filter(|hold| hold.state().held().is_ok()) {
        hold.lease.handle(Event::Lose(reason));
    }
}

/// Combines the results of releasing a lock in several groups. `NotHeld` takes precedence over
/// `Unconfirmed`.
fn combine_releases(results: Vec<Result<(), ReleaseError>>) -> Result<(), ReleaseError> {
    let mut combined = Ok(());
    for result in results {
        if let Err(ReleaseError::NotHeld { .. }) = result {
            return result;
        }
        combined = combined.and(result);
    }

    combined
}
