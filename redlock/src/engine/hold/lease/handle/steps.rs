//! Asks the machine for the steps of a hold, and waits for the renewals that a long step needs.

use std::sync::Arc;

use super::HoldHandle;
use crate::id::Instant;
use crate::protocol::safety::lease::{Event, LeaseMachine, StepKind, StepRequest};
use crate::protocol::safety::stop::Check;
use crate::protocol::{LostReason, StepError};

/// A long step that has not begun yet. While this exists, the renewals keep the keys for its time.
/// The step's work token must outlive it.
pub(crate) struct WaitingStep<'a>(&'a HoldHandle);

impl HoldHandle {
    /// Admits a step that ends at `stated_end`. It is live until a `WorkEvent` ends it.
    pub(crate) fn admit_step(
        &self,
        kind: StepKind,
        request: StepRequest,
        stated_end: Instant,
    ) -> Result<(), StepError> {
        self.decide(|machine, now| machine.admit_step(self.number, kind, request, stated_end, now))
    }

    /// Lets a long step wait, unless it is refused at once.
    pub(crate) fn begin_wait(&self, request: StepRequest) -> Result<WaitingStep<'_>, StepError> {
        // The limits of the nodes are behind mutexes too.
        if self.lease.is_forked() {
            return Err(StepError::Lost(LostReason::Forked));
        }

        let driver = &self.lease.driver;
        let longest_ttl = driver.longest_ttl();
        self.decide(|machine, now| machine.begin_wait(self.number, request, longest_ttl, driver.drift, now))?;
        Ok(WaitingStep(self))
    }

    /// Records that another lock has refused a step to the work of this hold.
    pub(crate) fn refuse_inner_step(&self, error: &StepError) {
        if !self.lease.is_forked() {
            self.lease.inner().machine.refuse_inner_step(self.number, error);
        }
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.lease, &other.lease) && self.number == other.number
    }

    fn decide(
        &self,
        decide: impl FnOnce(&mut LeaseMachine, Instant) -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        if self.lease.is_forked() {
            return Err(StepError::Lost(LostReason::Forked));
        }

        let mut inner = self.lease.inner();
        decide(&mut inner.machine, self.lease.now())
    }
}

impl WaitingStep<'_> {
    /// Completes when a renewal has succeeded, the step may begin, or waiting has become pointless.
    ///
    /// The scheduler sends the renewal, and repeats it after a failure. So a caller that is not
    /// polled cannot delay the other steps, and many steps add no load to nodes that struggle.
    pub(crate) async fn renewed(&self, request: StepRequest) {
        let HoldHandle { lease, number, .. } = self.0;

        let (rounds, needs_round) = lease
            .inspect(|machine, now| (machine.cover_rounds(), machine.needs_round(*number, request, now)));
        if needs_round {
            lease.renew_now();
        }

        let check = |machine: &LeaseMachine, now| {
            if machine.cover_rounds() != rounds {
                return Check::Done(());
            }
            machine.check_wait(*number, request, now)
        };
        lease.until(|| lease.inspect(check)).await;
    }
}

impl Drop for WaitingStep<'_> {
    fn drop(&mut self) {
        self.0.handle(Event::EndWait);
    }
}
