//! Calls whose timing a scripted plan controls.

use std::time::Duration;

use redlock::{Instant, LockName, Observation};

use super::Process;
use crate::simulation::call::{Action, CallResult, Kind, Request};

impl Process {
    /// Waits for a lock, a permit or a leadership, and holds it during `work`. Returns the time of
    /// the grant.
    pub(crate) async fn hold_during(
        &self,
        request: Request,
        work: impl Future<Output = ()>,
    ) -> Option<Instant> {
        if request.targets[0].kind == Kind::Election {
            return Box::pin(self.lead_during(request, work)).await;
        }

        let (holders, guards) = self.obtain(&request).await?;
        let granted_at = self.world.sim.now();
        work.await;

        drop(holders);
        drop(guards);
        Some(granted_at)
    }

    async fn lead_during(&self, request: Request, work: impl Future<Output = ()>) -> Option<Instant> {
        let caller = self.begin(Action::Acquire(request.clone()));
        let target = &request.targets[0];
        let election = self.locks.election(&target.name).priority(request.priority).ttl(request.ttl);

        let mut leadership = Box::pin(election.wait_at_most(request.wait).campaign()).await.ok()?;
        let holder = caller.got(target, 0, redlock::Held::clone(&leadership), Some(leadership.term()));
        caller.end(&CallResult::Ok);
        let granted_at = self.world.sim.now();
        work.await;

        drop(holder);
        drop(leadership.resign().await);
        Some(granted_at)
    }

    /// Observes an election until its first leader has gone, and returns the time of that
    /// observation.
    pub(crate) async fn observe_end_of_term(&self, name: &LockName, poll_interval: Duration) -> Instant {
        let election = self.locks.election(name).poll_interval(poll_interval);
        let mut observer = election.observe().expect("a valid name");

        let mut first_epoch = None;
        loop {
            match (observer.next().await, first_epoch) {
                (Observation::Leader(leader), None) => first_epoch = Some(leader.epoch),
                (Observation::Leader(leader), Some(epoch)) if leader.epoch != epoch => break,
                (Observation::NoLeader, Some(_)) => break,
                _ => {}
            }
        }
        self.world.sim.now()
    }
}
