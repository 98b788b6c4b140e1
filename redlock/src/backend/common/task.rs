//! Work in the background, and limits in time.

use std::time::Duration;

use futures::future::{BoxFuture, Either, FutureExt as _, select};
use tokio::sync::oneshot;

use crate::env::Env;
use crate::id::Instant;

/// A background task that ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Task {
    _stop: oneshot::Sender<()>,
}

impl Task {
    pub(crate) fn start(env: &dyn Env, work: impl Future<Output = ()> + Send + 'static) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        env.spawn(Box::pin(async move {
            select(stopped, std::pin::pin!(work)).await;
        }));
        Self { _stop: stop }
    }
}

/// Runs `work` until `deadline`. `None`: it took longer, and was dropped.
pub(crate) fn until<T, W: Future<Output = T>>(
    env: &dyn Env,
    deadline: Instant,
    work: W,
) -> impl Future<Output = Option<T>> + use<T, W> {
    // Futures of client libraries can be very large, so they are moved only once.
    let ended = select(Box::pin(work), env.sleep_until(deadline));
    ended.map(|ended| match ended {
        Either::Left((result, _)) => Some(result),
        Either::Right(_) => None,
    })
}

/// Runs `work` for `limit` at most. `None`: it took longer, and was dropped.
pub(crate) fn within<T, W: Future<Output = T>>(
    env: &dyn Env,
    limit: Duration,
    work: W,
) -> impl Future<Output = Option<T>> + use<T, W> {
    until(env, env.now().saturating_add(limit), work)
}

/// Completes after `duration`, which begins now.
pub(crate) fn sleep(env: &dyn Env, duration: Duration) -> BoxFuture<'static, ()> {
    env.sleep_until(env.now().saturating_add(duration))
}
