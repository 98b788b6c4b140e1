//! Passes requests to a node, and times them out.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::{Either, select};
use tokio::sync::oneshot;

use super::Dispatcher;
use crate::env::Env;
use crate::id::{Instant, LockName};
use crate::node::{Node, NodeError, NodeErrorKind, NodeFuture, NodeRequest, ReplyTo};
use crate::protocol::{Envelope, RequestKind, Sent};

/// How many times a request's timeout may be restarted because the waiting task was not running.
const MAX_RESTARTS: usize = 2;

/// Sends an acquire, extend, raise or release request right away. It times out at `give_up_at` if
/// there is no reply.
// A call would copy the request once more.
#[inline(always)]
pub(crate) fn submit(env: &dyn Env, node: &Arc<dyn Node>, request: NodeRequest, give_up_at: Instant) {
    // A node that does not support callbacks returns the request. Its future is polled instead.
    if let Some(request) = Arc::clone(node).submit(request, give_up_at) {
        poll_request(env, node, request, give_up_at);
    }
}

fn poll_request(env: &dyn Env, node: &Arc<dyn Node>, request: NodeRequest, give_up_at: Instant) {
    let store = Arc::clone(node);
    match request {
        NodeRequest::Acquire(request, to) => poll(env, node, store.acquire(request), give_up_at, to),
        NodeRequest::Extend(request, to) => poll(env, node, store.extend(request), give_up_at, to),
        NodeRequest::Raise(request, to) => poll(env, node, store.raise(request), give_up_at, to),
        NodeRequest::Release(request, to) => poll(env, node, store.release(request), give_up_at, to),
    }
}

/// Polls the future once to send the request, and then continues it in a background task.
fn poll<T: Send + 'static>(
    env: &dyn Env,
    node: &Arc<dyn Node>,
    mut reply: NodeFuture<T>,
    give_up_at: Instant,
    callback: ReplyTo<T>,
) {
    if let Poll::Ready(reply) = first_poll(&mut reply) {
        callback(reply);
        return;
    }

    let node = Arc::clone(node);
    let timeout = give_up_at.saturating_since(env.now());
    let timer = env.sleep_until(give_up_at);
    env.spawn(Box::pin(async move {
        callback(match select(reply, timer).await {
            Either::Left((reply, _)) => reply,
            Either::Right(_) => Err(no_reply(&node.address().into(), timeout)),
        });
    }));
}

/// Sends a request by polling its future once with a no-op waker. If the result is `Pending`, the
/// caller must poll the future again to register a real waker.
fn first_poll<T>(reply: &mut NodeFuture<T>) -> Poll<Result<T, NodeError>> {
    reply.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// The error for a timeout. Its effect is unknown, because the node may have run the request, or
/// may still run it.
fn no_reply(address: &Arc<str>, timeout: Duration) -> NodeError {
    NodeError::maybe_applied(address, NodeErrorKind::Timeout, format!("no reply within {timeout:.1?}"))
}

impl Dispatcher {
    /// Dispatches a request that [`submit`] does not take, such as a query. It runs in the
    /// background, so it still counts as in flight if the caller is cancelled.
    pub(crate) fn request<T: Send + 'static>(
        self: &Arc<Self>,
        node: usize,
        name: &LockName,
        kind: RequestKind,
        timeout: Duration,
        reply: NodeFuture<T>,
        callback: impl FnOnce(Result<T, NodeError>) + Send + 'static,
    ) {
        let dispatcher = Arc::clone(self);
        let now = self.env.now();
        let job = move |sent| match sent {
            Ok(sent) => dispatcher.send_now(node, sent, timeout, reply, callback),
            Err(error) => callback(Err(error)),
        };

        let envelope = Envelope::new(kind, timeout, now);
        match self.try_send(node, &envelope, now) {
            Some(sent) => job(Ok(sent)),
            None => self.enqueue(node, name, envelope, now, Box::new(job)),
        }
    }

    /// Sends a request that has already claimed capacity. The capacity is freed before `callback`
    /// runs, so that a caller woken by the callback can use it for its next request.
    fn send_now<T: Send + 'static>(
        self: Arc<Self>,
        node: usize,
        sent: Sent,
        timeout: Duration,
        mut reply: NodeFuture<T>,
        callback: impl FnOnce(Result<T, NodeError>) + Send + 'static,
    ) {
        let env = Arc::clone(&self.env);
        let address = Arc::clone(&self.addresses[node]);
        let finish = move |reply: Result<T, NodeError>| {
            self.finish(node, sent, reply.as_ref().err());
            callback(reply);
        };

        match first_poll(&mut reply) {
            Poll::Ready(reply) => finish(reply),
            Poll::Pending => Arc::clone(&env).spawn(Box::pin(async move {
                finish(reply_within(&*env, &address, timeout, reply).await);
            })),
        }
    }

    /// Like [`request`](Self::request), but returns the reply as a future instead of taking a
    /// callback.
    pub(crate) fn request_reply<T: Send + 'static>(
        self: &Arc<Self>,
        node: usize,
        name: &LockName,
        kind: RequestKind,
        timeout: Duration,
        reply: NodeFuture<T>,
    ) -> impl Future<Output = Result<T, NodeError>> + use<T> {
        let (sender, receiver) = oneshot::channel();
        let address = Arc::clone(&self.addresses[node]);
        self.request(node, name, kind, timeout, reply, |reply| drop(sender.send(reply)));

        async move { receiver.await.unwrap_or_else(|_| Err(no_reply(&address, timeout))) }
    }
}

/// Waits for the reply to one request. The timeout begins with the first poll of this future.
/// That poll sends the request, unless the caller has sent it already.
///
/// If both the reply and the timer are ready, the reply wins. If the calling task was blocked or
/// the process was paused, the timeout starts over, at most `MAX_RESTARTS` times. The node may not
/// be at fault then: its reply may be waiting in the socket, or we may not have sent the next step
/// of the request.
pub(crate) async fn reply_within<T>(
    env: &dyn Env,
    address: &Arc<str>,
    timeout: Duration,
    request: impl Future<Output = Result<T, NodeError>> + Unpin,
) -> Result<T, NodeError> {
    // Opt out of Tokio's cooperative budget. A task that has used it up would see the timer fire,
    // but miss the reply.
    let mut request = tokio::task::unconstrained(request);
    for _ in 0..=MAX_RESTARTS {
        let deadline = env.now().saturating_add(timeout);
        tokio::select! {
            biased;
            reply = &mut request => return reply,
            () = env.sleep_until(deadline) => {}
        }

        // Restart the timeout only if the timer was noticed late, which shows that this task was
        // not running.
        let was_blocked = env.now().saturating_since(deadline) > timeout / 10;
        if !was_blocked {
            break;
        }
    }
    Err(no_reply(address, timeout))
}
