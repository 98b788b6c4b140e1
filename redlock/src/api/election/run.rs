//! Campaigns, works and resigns in a loop.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::Either;

use super::activity::Interruption;
use super::term::{StopReason, Term};
use super::{Announcement, CampaignError, Election, Leadership};
use crate::AcquireError;

/// After a leadership has ended, the candidate pauses for this time to twice this time. Others get their
/// turn, and a temporary problem may pass.
const STAND_BACK: Duration = Duration::from_millis(50);

impl Election {
    /// Campaigns again and again, and calls `work` for every leadership.
    ///
    /// The work returns [`ControlFlow::Continue`] to resign and campaign again, or [`ControlFlow::Break`] to
    /// end the loop with a value. It should also return when [`Term::stop_requested`] completes. How long it
    /// has then depends on the reason:
    ///
    /// * **The candidate must step down** ([`set_eligible(false)`](Election::set_eligible),
    ///   [`retire`](Election::retire), [`Locks::shutdown`](crate::Locks::shutdown)): the leadership is
    ///   renewed until the work has returned, or until [`grace`](Election::grace) has passed. Then it is
    ///   resigned.
    /// * **Renewals fail**, and less than [`stop_margin`](Election::stop_margin) is left: the work has until
    ///   a quarter of this margin is left. Then its future is dropped, so that it ends before the validity
    ///   does.
    /// * **A [heartbeat](Election::heartbeat_timeout) is overdue**: the leadership is not renewed. The work has
    ///   as long as when renewals fail, and at most the [`grace`](Election::grace).
    /// * **The leadership is lost**: the future of the work is dropped at once.
    ///
    /// Dropping the future cancels the work at its current `await`. It does not stop tasks that the work has
    /// spawned, or work that blocks its thread; see [`abort_on_overrun`](Election::abort_on_overrun). Check
    /// [`Term::remaining`] before a side effect, and pass [`Term::epoch`] to resources that can refuse an
    /// older one.
    ///
    /// Returns the value of `Break`, or `None` after [`retire`](Election::retire) or a shutdown. While no
    /// quorum of nodes replies, it continues to campaign. It also does while the nodes refuse this
    /// candidate, but [`health`](Election::health) then reports that.
    ///
    /// If the work panics, the leadership is resigned, and the panic goes on to the caller.
    /// [`health`](Election::health) is unhealthy after a panic or an error, until the election runs again.
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::ops::ControlFlow;
    ///
    /// let locks = redlock::Locks::builder().memory().build().await?;
    /// let election = locks.election("scheduler");
    /// let sum = election.run(|term| async move {
    ///     let work = async { 1 + 2 };
    ///     tokio::select! {
    ///         _ = term.stop_requested() => ControlFlow::Continue(()),
    ///         sum = work => ControlFlow::Break(sum),
    ///     }
    /// });
    /// assert_eq!(sum.await?, Some(3));
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// Cancel safe: a dropped future drops the work first, and then resigns in the background. Nobody
    /// campaigns after that, so [`health`](Election::health) is unhealthy unless the candidate
    /// [retires](Election::retire) or is not eligible.
    ///
    /// # Errors
    /// [`CampaignError`] if another campaign cannot succeed either: an invalid name or TTL, no fencing, or a
    /// [default](crate::set_default) that was replaced.
    pub fn run<T, F, W>(
        &self,
        mut work: F,
    ) -> impl Future<Output = Result<Option<T>, CampaignError>> + use<T, F, W>
    where
        F: FnMut(Term) -> W,
        W: Future<Output = ControlFlow<T>>,
    {
        let election = self.clone();
        async move {
            let campaigning = election.shared.activity.begin(Some(Interruption::Cancelled));
            // Nothing uses the work after its panic.
            let result = AssertUnwindSafe(election.lead_each_term(&mut work)).catch_unwind().await;
            campaigning.end(result.as_ref().err().map(|panic| Interruption::of_panic(&**panic)));
            result.unwrap_or_else(|panic| resume_unwind(panic))
        }
    }

    async fn lead_each_term<T, F, W>(&self, mut work: F) -> Result<Option<T>, CampaignError>
    where
        F: FnMut(Term) -> W,
        W: Future<Output = ControlFlow<T>>,
    {
        let shutdown = self.locks.watch_shutdown();
        loop {
            match self.win(Announcement::Meanwhile).await {
                Ok(leadership) => {
                    let work = Box::pin(work(leadership.term()));
                    if let Some(ControlFlow::Break(value)) = self.lead(leadership, work).await {
                        return Ok(Some(value));
                    }
                }
                Err(CampaignError::Retired) => return Ok(None),
                Err(CampaignError::Acquire(AcquireError::ShutDown)) if *shutdown.borrow() => return Ok(None),
                Err(error) if error.is_passing() => {}
                Err(error) => return Err(error),
            }
            let env = self.locks.env();
            let spread = u64::try_from(STAND_BACK.as_nanos()).unwrap_or(u64::MAX);
            let pause = STAND_BACK.saturating_add(Duration::from_nanos(env.jitter() % spread));
            env.sleep_until(env.now().saturating_add(pause)).await;
        }
    }

    /// Runs the work until it returns or must be dropped, then resigns.
    async fn lead<T, W: Future<Output = ControlFlow<T>> + Unpin>(
        &self,
        mut leadership: Leadership,
        mut work: W,
    ) -> Option<W::Output> {
        let term = leadership.term();
        let stopped = tokio::select! {
            // Checked first, so that work that must stop is not polled again.
            biased;
            reason = term.stop_requested() => Either::Left(reason),
            value = &mut work => Either::Right(value),
        };
        let is_handover = matches!(stopped, Either::Right(ControlFlow::Continue(())));
        let value = match stopped {
            Either::Right(value) => Some(value),
            Either::Left(reason) => {
                if !self.locks.protections().await_work() {
                    let _ = leadership.resign().await;
                }
                self.await_stop(&term, reason, &mut work).await
            }
        };
        // Drop the work before the leadership ends, in every case.
        drop(work);
        // An unconfirmed resignation goes on in the background.
        let _ = leadership.end(is_handover).await;
        value
    }

    /// Waits for work that was told to stop, as long as the reason allows.
    async fn await_stop<W: Future + Unpin>(
        &self,
        term: &Term,
        reason: StopReason,
        work: &mut W,
    ) -> Option<W::Output> {
        let protections = self.locks.protections();
        if matches!(reason, StopReason::Lost(_)) && protections.stop_in_time() {
            return None;
        }
        let env = self.locks.env();
        let is_ours = matches!(
            reason,
            StopReason::Ineligible | StopReason::Retired | StopReason::ShutDown | StopReason::Stalled
        );
        let patience = self.grace.filter(|_| is_ours).map(|grace| env.now().saturating_add(grace));
        // If the leadership was resigned already, there is no deadline to meet.
        let ends_in_time = protections.stop_in_time() && protections.await_work();
        let too_late = async {
            if ends_in_time {
                term.at_risk(term.stop_margin / 4).await;
            } else {
                std::future::pending().await
            }
        };
        let too_long = async {
            match patience {
                Some(at) => env.sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = too_late => None,
            () = too_long => None,
            value = work => Some(value),
        }
    }
}
