//! Polls a caller's work, and cancels it at its deadline. Every `run` goes through here, so they
//! all drop their work before their lock ends.

use std::cell::Cell;
use std::future::pending;
use std::pin::{Pin, pin};

use futures::future::{Either, select};
use tokio::task::unconstrained;

use crate::api::error::RunError;
use crate::api::guard::LockGuard;
use crate::{LockState, LostReason, ReleaseError};

thread_local! {
    static IS_CUTTING_SHORT: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is dropping work that has been cut short. The locks that such work has taken
/// itself need their takeover delay too.
pub(crate) fn is_cutting_short() -> bool {
    IS_CUTTING_SHORT.get()
}

/// Sets [`is_cutting_short`] while it exists.
struct CuttingShort {
    was_set: bool,
}

impl CuttingShort {
    fn begin() -> Self {
        Self { was_set: IS_CUTTING_SHORT.replace(true) }
    }
}

impl Drop for CuttingShort {
    fn drop(&mut self) {
        IS_CUTTING_SHORT.set(self.was_set);
    }
}

/// The decision to drop work that has not finished.
pub(crate) struct Cancellation<R> {
    pub(crate) reason: R,
    /// Whether the cause is a loss, a lack of validity or a stall, and not a requested stop.
    pub(crate) cuts_short: bool,
}

/// Returns the output of `work`, or the reason of `deadline` if it completes first. Either way, the
/// work has been dropped by then, and it is never polled after the deadline.
///
/// The work is boxed, so that it does not enlarge the futures around it.
pub(crate) async fn run_until<R, W: Future>(
    deadline: impl Future<Output = Cancellation<R>>,
    work: Pin<Box<W>>,
) -> Result<W::Output, R> {
    // Once a task has used up tokio's cooperative budget, tokio's primitives report that they are
    // pending. That would hide the deadline from work that can continue without them.
    let deadline = pin!(unconstrained(deadline));

    // `select` polls its first future first.
    match select(deadline, work).await {
        Either::Left((Cancellation { reason, cuts_short }, work)) => {
            let _scope = cuts_short.then(CuttingShort::begin);
            drop(work);
            Err(reason)
        }
        Either::Right((output, _)) => Ok(output),
    }
}

/// Runs `work` under a lock, and cancels it if the lock is lost before it finishes.
pub(crate) async fn run_under<W: Future>(
    mut guard: LockGuard,
    work: Pin<Box<W>>,
) -> Result<W::Output, RunError> {
    let output = run_until(cut_short_at_loss(&guard), work).await.map_err(RunError::Lost)?;

    // Work that finishes after the loss must not count as a success.
    if let LockState::Lost(reason) = guard.state() {
        return Err(RunError::Lost(reason));
    }

    // The lock seemed valid when the work ended. A caller may repeat the work after an error, so
    // the result counts unless the release proves that the keys had vanished.
    let released = guard.try_release().await;
    if matches!(released, Err(ReleaseError::NotHeld { .. })) && guard.confirm_loss().await {
        return Err(RunError::Lost(LostReason::Missing));
    }
    Ok(output)
}

/// Waits for a loss, and records that it cuts the work short. Doing so before the work is dropped
/// also covers a destructor that panics.
async fn cut_short_at_loss(guard: &LockGuard) -> Cancellation<LostReason> {
    // Nothing releases the lock while its guard is borrowed.
    let Some(reason) = guard.lost().await else { return pending().await };

    guard.mark_cut_short();
    Cancellation { reason, cuts_short: true }
}
