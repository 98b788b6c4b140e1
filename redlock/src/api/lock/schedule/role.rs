//! The role of a periodic job in the loop of repeating work: the cutoff, the record of a success
//! and the release.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Schedule;
use crate::api::error::RunError;
use crate::api::guard::{Held, LockGuard};
use crate::api::repeat::{Role, WorkEnd};
use crate::id::FencingToken;
use crate::protocol::StepError;
use crate::protocol::safety::stop::Cutoff;
use crate::telemetry::events;

impl Role for Schedule {
    type Turn = LockGuard;
    type View = Held;
    type Error = RunError;

    /// The next attempt may be a whole period away.
    const MAX_FUTILE_TURNS: u32 = 1;

    fn next_turn(&mut self, backoff: Duration) -> BoxFuture<'_, Result<Option<LockGuard>, RunError>> {
        Box::pin(async move { Ok(self.start_job(backoff).await?) })
    }

    fn held(guard: &LockGuard) -> &Held {
        guard
    }

    fn view(guard: &LockGuard) -> Held {
        guard.held()
    }

    fn cutoff<'a>(&self, guard: &'a mut LockGuard) -> BoxFuture<'a, Cutoff> {
        guard.cutoff()
    }

    fn note_end(&mut self, guard: &LockGuard, end: &WorkEnd, _: bool) {
        let is_retried = self.lock.retries_failed && !matches!(end, WorkEnd::Done);
        self.is_still_due = is_retried || guard.has_given_period_back();
    }

    fn epoch(_: &LockGuard) -> Option<FencingToken> {
        None
    }

    fn release(guard: &mut LockGuard, is_done: bool) -> BoxFuture<'_, ()> {
        // Judge the work now, because recording its success can take until the stop margin.
        guard.end_work(!is_done);

        Box::pin(async move {
            let has_succeeded = is_done && !guard.has_given_period_back();

            // The next holder would repeat the job, so keep trying for as long as the lock is valid.
            if has_succeeded && let Err(error) = guard.record_success(guard.remaining()).await {
                events::success_unconfirmed(guard.name(), &error.to_string());
            }

            // An unconfirmed release goes on in the background.
            let _ = guard.try_release().await;
        })
    }

    fn give_up(&self, refusal: StepError) -> RunError {
        RunError::Step(refusal)
    }
}
