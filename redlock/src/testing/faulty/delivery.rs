//! Carries a request through its fault to the node, and the reply back.

use std::pin::pin;
use std::sync::Arc;

use futures::channel::oneshot;
use futures::future::{Either, FutureExt, pending, select};

use super::fault::Fate;
use super::link::Job;
use super::{Event, FaultyNode, Op};
use crate::env::{MutexGuard, lock};
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{
    ClockReading, Effect, Incarnation, MemoryStatus, Node, NodeError, NodeErrorKind, NodeFuture,
    PeriodRequest, Watch,
};

/// Runs a request on the node. A duplicate runs a clone.
pub(super) trait Call<T>: FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static {}

impl<T, F: FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static> Call<T> for F {}

/// The state of the node according to its replies. A backend knows no more of a remote server.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen {
    pub(super) clock: Option<ClockReading>,
    pub(super) status: MemoryStatus,
    pub(super) incarnation: Option<Incarnation>,
}

impl Seen {
    pub(super) fn of(node: &dyn Node) -> Self {
        Self { clock: node.clock(), status: node.memory_status(), incarnation: node.incarnation() }
    }

    fn taken(&self) -> Option<Instant> {
        self.clock.map(|clock| clock.taken)
    }
}

/// The operation, name and owner of a request.
#[derive(Clone)]
pub(super) struct Subject {
    op: Op,
    name: Option<LockName>,
    owner: Option<OwnerToken>,
    /// The known memory status when the request was sent.
    judged: MemoryStatus,
}

impl Subject {
    pub(super) fn of_period(request: &PeriodRequest) -> Self {
        // A write meets the faults of a release, which ignores the marker too.
        let op = if request.write.is_some() { Op::Release } else { Op::Inspect };
        Self::new(op, Some(&request.name), None)
    }

    pub(super) fn new(op: Op, name: Option<&LockName>, owner: Option<OwnerToken>) -> Self {
        Self { op, name: name.cloned(), owner, judged: MemoryStatus::Unknown }
    }

    /// Whether the request carries an outdated marker. A backend sends its validated marker with
    /// each acquire, extension, raise and mark. A node without a marker decides by itself.
    fn is_outdated(&self, now: MemoryStatus) -> bool {
        let names_marker = matches!(self.op, Op::Acquire | Op::Extend | Op::Raise | Op::Mark);
        names_marker && matches!(now, MemoryStatus::Marked(_)) && now != self.judged
    }
}

impl FaultyNode {
    /// Sends a request; `call` runs it on the node.
    pub(super) async fn send<T: Send + 'static>(
        self: Arc<Self>,
        what: Subject,
        call: impl Call<T>,
    ) -> Result<T, NodeError> {
        let fault = self.fault_for(what.op);
        if matches!(fault.fate, Fate::Refuse) {
            return Err(self.error(NodeErrorKind::Unreachable, Effect::None, "connection refused"));
        }

        let (sender, receiver) = oneshot::channel();
        let before = fault.before.draw(&*self.env);
        let after = fault.after.draw(&*self.env);
        let node = Arc::clone(&self);
        let what = Subject { judged: self.seen().status, ..what };

        let run = Box::pin(async move {
            let Some(result) = node.deliver(&what, &fault.fate, call).await else { return };
            let seen = Seen::of(&*node.node);
            if !after.is_zero() {
                node.env.sleep_until(node.env.now().saturating_add(after)).await;
            }

            node.learn(seen);
            // The caller may have dropped its future.
            let _ = sender.send(result);
        });

        let arrives = self.env.now().saturating_add(before);
        let sent = self.links().send(Job { arrives, run });
        let Some(sent) = sent else {
            return Err(self.error(NodeErrorKind::Overloaded, Effect::None, "too many requests are queued"));
        };
        if sent.link_is_idle {
            self.start_carrying(sent.link);
        }

        let reply = pin!(async {
            match receiver.await {
                Ok(result) => result,
                // The request or its reply was lost, so no result arrives.
                Err(oneshot::Canceled) => pending().await,
            }
        });
        match select(reply, sent.broken).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => {
                Err(self.error(NodeErrorKind::Disconnected, Effect::Unknown, "the connection broke"))
            }
        }
    }

    /// Sets up a watch, whose notification meets the faults of [`Op::Notify`].
    pub(super) fn send_watch(self: Arc<Self>, name: LockName, call: impl Call<Watch>) -> NodeFuture<Watch> {
        Box::pin(async move {
            let what = Subject::new(Op::Watch, Some(&name), None);
            let (at_once, watch) =
                Arc::clone(&self).send(what, move |node| poll_new_watch(call(node))).await?;

            // As on a real server, the reply itself says that the name is free.
            if let Some(result) = at_once {
                return Ok(Box::pin(std::future::ready(result)) as Watch);
            }

            let broken = self.links().broken();
            let notified: Watch = Box::pin(async move {
                match select(watch, broken).await {
                    Either::Left((notified, _)) => notified?,
                    Either::Right(_) => {
                        let detail = "the connection broke";
                        return Err(self.error(NodeErrorKind::Disconnected, Effect::None, detail));
                    }
                }

                let what = Subject::new(Op::Notify, Some(&name), None);
                self.send(what, |_| Box::pin(std::future::ready(Ok(())))).await
            });
            Ok(notified)
        })
    }

    /// Applies the fault to a request that has arrived. `None`: there is no reply.
    async fn deliver<T: Send + 'static>(
        self: &Arc<Self>,
        what: &Subject,
        fate: &Fate,
        call: impl Call<T>,
    ) -> Option<Result<T, NodeError>> {
        match fate {
            Fate::Deliver => Some(self.call(what, call).await),
            Fate::DropRequest | Fate::Refuse => None,
            Fate::DropReply => {
                // The node's reply, good or bad, is lost.
                let _ = self.call(what, call).await;
                None
            }
            Fate::Fail(kind, effect) => Some(Err(self.error(*kind, *effect, "a fault was asked for"))),
            Fate::FailAfterEffect(kind) => {
                let _ = self.call(what, call).await;
                Some(Err(self.error(*kind, Effect::Unknown, "a fault was asked for")))
            }
            Fate::Duplicate(later) => {
                let first = self.call(what, call.clone()).await;
                let later = later.draw(&*self.env);

                // Nobody waits for the second reply.
                if later.is_zero() {
                    // No later request runs in between.
                    let _ = self.call(what, call).await;
                } else {
                    let node = Arc::clone(self);
                    let what = what.clone();
                    self.env.spawn(Box::pin(async move {
                        node.env.sleep_until(node.env.now().saturating_add(later)).await;
                        let _ = node.call(&what, call).await;
                    }));
                }
                Some(first)
            }
        }
    }

    async fn call<T>(&self, what: &Subject, call: impl Call<T>) -> Result<T, NodeError> {
        let event = Event { at: self.env.now(), op: what.op, name: what.name.clone(), owner: what.owner };
        lock(&self.log).push(event);

        if what.is_outdated(self.node.memory_status()) {
            let detail = "the node has another marker";
            return Err(self.error(NodeErrorKind::NotReady, Effect::None, detail));
        }

        call(Arc::clone(&self.node)).await
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        lock(&self.seen)
    }

    /// Stores the state that a reply shows, unless a later reply has overtaken it.
    fn learn(&self, new: Seen) {
        let mut seen = self.seen();
        if new.taken() >= seen.taken() {
            *seen = new;
        }
    }

    fn error(&self, kind: NodeErrorKind, effect: Effect, detail: &str) -> NodeError {
        match effect {
            Effect::None => NodeError::without_effect(&self.address, kind, detail),
            Effect::Unknown => NodeError::with_unknown_effect(&self.address, kind, detail),
        }
    }
}

/// Polls a watch once as soon as it is set up. Returns its result, if it has one already, and the
/// watch.
fn poll_new_watch(setup: NodeFuture<Watch>) -> NodeFuture<(Option<Result<(), NodeError>>, Watch)> {
    Box::pin(async move {
        let mut watch = setup.await?;
        let result = (&mut watch).now_or_never();
        Ok((result, watch))
    })
}
