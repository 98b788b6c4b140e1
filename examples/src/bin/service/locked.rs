//! Runs locked work to its end, even if the caller hangs up.

use std::time::Duration;

use redlock::LockGuard;

use crate::transfer::TransferError;

/// The longest time for the work of one request. A shutdown must wait longer, and platforms usually
/// allow it 30 s.
pub(crate) const WORK_LIMIT: Duration = Duration::from_secs(20);

/// Moves the work and its guards into a task. The server drops a handler when its caller hangs up,
/// which would release the locks while a write is on its way. `Locks::shutdown` waits for the
/// guards, and so for the task.
pub(crate) async fn run_to_end<T: Send + 'static>(
    guards: Vec<LockGuard>,
    work: impl Future<Output = Result<T, TransferError>> + Send + 'static,
) -> Result<T, TransferError> {
    let task = tokio::spawn(async move {
        let result = match tokio::time::timeout(WORK_LIMIT, work).await {
            Ok(result) => result,
            Err(timeout) => Err(TransferError::Unknown(timeout.into())),
        };

        for guard in guards {
            match &result {
                // The write may still arrive, so others must wait.
                Err(TransferError::Unknown(_)) => guard.let_expire(),
                // `finish` returns no error: the work is done, whether or not the release is
                // confirmed.
                _ => guard.finish().await,
            }
        }
        result
    });
    task.await.map_err(|panic| TransferError::Unknown(panic.into()))?
}
