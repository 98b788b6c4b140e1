//! Runs work to completion even if its caller stops polling, because other requests may be waiting
//! for it.

use std::future::poll_fn;
use std::task::Poll;

use tokio::sync::oneshot;

use crate::env::Env;

/// Polls `work` once in the caller's task, which is usually enough to finish it. Otherwise the work
/// is spawned, and runs to completion even if this future is dropped or never polled again. Returns
/// `None` if the environment shuts down first.
pub(super) async fn carried<T: Send + 'static>(
    env: &dyn Env,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let mut work = Box::pin(work);
    let first_poll = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
    if let Poll::Ready(value) = first_poll {
        return Some(value);
    }

    let (done, outcome) = oneshot::channel();
    env.spawn(Box::pin(async move {
        // The caller may have gone.
        let _ = done.send(work.await);
    }));
    outcome.await.ok()
}
