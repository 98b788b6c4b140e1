//! Runs a request's work as one step of its locks.

use std::time::Duration;

use futures::future::try_join_all;
use redlock::{LockGuard, Step};

use crate::transfer::TransferError;

/// How long the service waits for the work of a step.
pub(crate) const WORK_LIMIT: Duration = Duration::from_secs(8);
/// The longest time until the work's last write lands.
pub(crate) const STEP: Duration = Duration::from_secs(10);

/// The server drops a handler when its caller hangs up, perhaps while a write is on its way. The
/// steps then keep the locks until that write has landed, and so they do after a timeout.
pub(crate) async fn in_step<T>(
    guards: &[LockGuard],
    work: impl Future<Output = Result<T, TransferError>>,
) -> Result<T, TransferError> {
    let steps = try_join_all(guards.iter().map(|guard| guard.long_step(STEP))).await?;
    let result =
        tokio::time::timeout(WORK_LIMIT, work).await.map_err(|late| TransferError::Unknown(late.into()))?;

    // A refusal, such as a balance that is too low, is a definite result too.
    if !matches!(result, Err(TransferError::Unknown(_))) {
        steps.into_iter().for_each(Step::done);
    }
    result
}
