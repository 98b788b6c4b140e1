//! Sends requests whose answers are told by a call.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::{Either, select};

use super::Driver;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind, NodeFuture, NodeRequest, ReplyTo};

impl Driver {
    /// Sends a request now. Without an answer it is given up at `give_up_at`.
    pub(crate) fn submit(&self, node: usize, request: NodeRequest, give_up_at: Instant) {
        let store = || Arc::clone(&self.nodes[node]);
        match store().submit(request, give_up_at) {
            None => {}
            Some(NodeRequest::Acquire(request, tell)) => {
                self.poll(node, store().acquire(request), give_up_at, tell)
            }
            Some(NodeRequest::Extend(request, tell)) => {
                self.poll(node, store().extend(request), give_up_at, tell)
            }
            Some(NodeRequest::Raise(request, tell)) => {
                self.poll(node, store().raise(request), give_up_at, tell)
            }
            Some(NodeRequest::Release(request, tell)) => {
                self.poll(node, store().release(request), give_up_at, tell)
            }
        }
    }

    /// Polls a future here, which sends the request, and then in the background.
    pub(crate) fn poll<T: Send + 'static>(
        &self,
        node: usize,
        mut reply: NodeFuture<T>,
        give_up_at: Instant,
        tell: ReplyTo<T>,
    ) {
        if let Poll::Ready(reply) = reply.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return tell(reply);
        }
        let (address, sent_at) = (Arc::clone(&self.addresses[node]), self.env.now());
        let time_is_up = self.env.sleep_until(give_up_at);
        self.env.spawn(Box::pin(async move {
            tell(match select(reply, time_is_up).await {
                Either::Left((reply, _)) => reply,
                Either::Right(_) => {
                    let detail = format!("no reply within {:.1?}", give_up_at.saturating_since(sent_at));
                    Err(NodeError::with_unknown_effect(&address, NodeErrorKind::Timeout, detail))
                }
            });
        }));
    }
}
