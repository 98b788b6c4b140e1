//! Sends requests whose replies go to a callback.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::{Either, select};

use super::Driver;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind, NodeFuture, NodeRequest, ReplyTo};

impl Driver {
    /// Sends a request now. Without a reply it times out at `give_up_at`.
    pub(crate) fn submit(&self, node: usize, request: NodeRequest, give_up_at: Instant) {
        let store = || Arc::clone(&self.nodes[node]);
        match store().submit(request, give_up_at) {
            None => {}
            Some(NodeRequest::Acquire(request, callback)) => {
                self.poll(node, store().acquire(request), give_up_at, callback)
            }
            Some(NodeRequest::Extend(request, callback)) => {
                self.poll(node, store().extend(request), give_up_at, callback)
            }
            Some(NodeRequest::Raise(request, callback)) => {
                self.poll(node, store().raise(request), give_up_at, callback)
            }
            Some(NodeRequest::Release(request, callback)) => {
                self.poll(node, store().release(request), give_up_at, callback)
            }
        }
    }

    /// Polls a future here, which sends the request, and then in the background.
    pub(crate) fn poll<T: Send + 'static>(
        &self,
        node: usize,
        mut reply: NodeFuture<T>,
        give_up_at: Instant,
        callback: ReplyTo<T>,
    ) {
        if let Poll::Ready(reply) = reply.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return callback(reply);
        }
        let (address, sent_at) = (Arc::clone(&self.addresses[node]), self.env.now());
        let timeout = self.env.sleep_until(give_up_at);
        self.env.spawn(Box::pin(async move {
            callback(match select(reply, timeout).await {
                Either::Left((reply, _)) => reply,
                Either::Right(_) => {
                    let detail = format!("no reply within {:.1?}", give_up_at.saturating_since(sent_at));
                    Err(NodeError::with_unknown_effect(&address, NodeErrorKind::Timeout, detail))
                }
            });
        }));
    }
}
