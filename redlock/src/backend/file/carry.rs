//! Runs work to its end even if its caller stops polling, since others may wait for it.

use std::future::poll_fn;
use std::task::Poll;

use tokio::sync::oneshot;

use crate::env::Env;

/// Begins `work` in the caller's poll, where it usually ends. Otherwise the environment runs the rest to its
/// end, whether anybody polls or drops this. `None`: the environment has ended first.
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
