//! `Node::submit` as Redis implements it: one task reads the replies of a connection, and runs
//! their callbacks.
//!
//! No other task runs between the callbacks of one pass. The task belongs to the client, so a pause
//! holds up its replies and timeouts, and a crash drops them.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use redlock::Instant;
use redlock::env::Env;
use redlock::node::{NodeError, NodeErrorKind, NodeFuture, ReplyTo};
use redlock::testing::virtual_env::ClientEnv;

use super::address::Address;
use super::ledger::Ledger;

pub(crate) struct Reader {
    address: Arc<str>,
    ledger: Arc<Ledger>,
    submitted: UnboundedSender<InFlight>,
}

/// Runs the callback and completes, if there is a reply or the request has timed out at the given
/// time.
type Deliver = Box<dyn FnMut(&mut Context<'_>, Instant) -> Poll<()> + Send>;

struct InFlight {
    give_up_at: Instant,
    deliver: Deliver,
}

impl Reader {
    /// Starts the task, which ends when the reader is dropped.
    pub(crate) fn start(address: &Address, ledger: &Arc<Ledger>) -> Self {
        let (submitted, receiver) = unbounded();
        address.env.spawn(Box::pin(read(Arc::clone(&address.env), receiver)));
        Self { address: Arc::clone(&address.name), ledger: Arc::clone(ledger), submitted }
    }

    /// Sends a request now. Counts `situation` when the task delivers its reply.
    pub(crate) fn submit<T: Send + 'static>(
        &self,
        situation: &'static str,
        mut request: NodeFuture<T>,
        give_up_at: Instant,
        callback: ReplyTo<T>,
    ) {
        if let Some(reply) = (&mut request).now_or_never() {
            self.ledger.count(if reply.is_ok() { "a reply inside submit" } else { "an error inside submit" });
            return callback(reply);
        }
        let (address, ledger) = (Arc::clone(&self.address), Arc::clone(&self.ledger));
        let mut callback = Some(callback);
        let deliver: Deliver = Box::new(move |context, now| {
            let (situation, reply) = match request.poll_unpin(context) {
                Poll::Ready(reply) => (situation, reply),
                Poll::Pending if now < give_up_at => return Poll::Pending,
                Poll::Pending => {
                    let error = NodeError::with_unknown_effect(&address, NodeErrorKind::Timeout, "no reply");
                    ("a timeout by callback", Err(error))
                }
            };
            ledger.count(situation);
            callback.take().expect("a callback runs once")(reply);
            Poll::Ready(())
        });
        // This fails only after a crash.
        let _ = self.submitted.unbounded_send(InFlight { give_up_at, deliver });
    }
}

async fn read(env: Arc<ClientEnv>, mut submitted: UnboundedReceiver<InFlight>) {
    let mut in_flight = Vec::new();
    // One timer serves all requests. It is replaced only for an earlier timeout, or after it has
    // fired.
    let mut timer: Option<(Instant, BoxFuture<'static, ()>)> = None;
    poll_fn(|context| {
        while let Poll::Ready(request) = submitted.poll_next_unpin(context) {
            // A callback keeps its lease alive, and with it the node and the sender.
            // So no request is in flight at the end.
            let Some(request) = request else { return Poll::Ready(()) };
            in_flight.push(request);
        }
        let now = env.now();
        in_flight.retain_mut(|request| (request.deliver)(context, now).is_pending());
        if let Some(next) = in_flight.iter().map(|request| request.give_up_at).min() {
            timer.take_if(|(at, _)| *at <= now || next < *at);
            let (_, sleep) = timer.get_or_insert_with(|| (next, env.sleep_until(next)));
            assert!(sleep.poll_unpin(context).is_pending(), "no time passes during a poll");
        }
        Poll::Pending
    })
    .await;
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}
