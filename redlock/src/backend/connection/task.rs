//! Background tasks and timeouts.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, select};
use tokio::sync::oneshot;

use crate::backend::fault::Fault;
use crate::env::Env;
use crate::id::Instant;

/// Starts one attempt to connect.
pub(crate) type Connect<'a, T> = &'a (dyn Fn() -> BoxFuture<'a, Result<T, Fault>> + Sync);

/// A background task that ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Task {
    _stop: oneshot::Sender<()>,
}

impl Task {
    pub(crate) fn start(env: &dyn Env, work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self::start_boxed(env, Box::pin(work))
    }

    fn start_boxed(env: &dyn Env, work: BoxFuture<'static, ()>) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        env.spawn(Box::pin(async move {
            select(stopped, work).await;
        }));
        Self { _stop: stop }
    }
}

/// A future with a deadline. The work is boxed, so that this type is compiled once per output type
/// instead of once per future.
pub(crate) struct Timed<'a, T> {
    work: BoxFuture<'a, T>,
    timer: BoxFuture<'static, ()>,
}

impl<T> Future for Timed<'_, T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        match self.work.poll_unpin(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => self.timer.poll_unpin(context).map(|()| None),
        }
    }
}

/// Runs `work` until `deadline`. On a timeout, drops the work and returns `None`.
pub(crate) fn until<'a, T>(
    env: &dyn Env,
    deadline: Instant,
    work: impl Future<Output = T> + Send + 'a,
) -> Timed<'a, T> {
    Timed { work: Box::pin(work), timer: env.sleep_until(deadline) }
}

/// Runs `work` for at most `limit`. On a timeout, drops the work and returns `None`.
pub(crate) fn within<'a, T>(
    env: &dyn Env,
    limit: Duration,
    work: impl Future<Output = T> + Send + 'a,
) -> Timed<'a, T> {
    until(env, env.now().saturating_add(limit), work)
}

/// Completes after `duration`, counted from this call and not from the first poll.
pub(crate) fn sleep(env: &dyn Env, duration: Duration) -> BoxFuture<'static, ()> {
    env.sleep_until(env.now().saturating_add(duration))
}
