//! Assigns each method of a node to the [`Op`] whose faults it meets.

use std::sync::Arc;

use super::delivery::Subject;
use super::{FaultyNode, Op};
use crate::id::LockName;
use crate::node::wrapper::NodeWrapper;
use crate::node::{
    AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation, Inspection,
    MarkRequest, MemoryStatus, NamePage, Node, NodeFuture, PeriodRecord, PeriodRequest, PeriodScope,
    QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};

impl NodeWrapper for FaultyNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    /// Counts as an [`Op::Inspect`] without a name.
    fn forward<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static,
    ) -> NodeFuture<T> {
        Box::pin(self.send(Subject::new(Op::Inspect, None, None), request))
    }

    /// Returns one page, because later pages would bypass the faults.
    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        self.forward(|node| {
            Box::pin(async move {
                let names = node.list().await?.into_all().await?;
                Ok(NamePage::new(names, None))
            })
        })
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(self.send(Subject::new(Op::Probe, None, None), |node| node.probe()))
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        let what = Subject::new(Op::Acquire, Some(&request.name), Some(request.owner));
        Box::pin(self.send(what, move |node| node.acquire(request)))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        let what = Subject::new(Op::Extend, Some(&request.name), Some(request.owner));
        Box::pin(self.send(what, move |node| node.extend(request)))
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        let what = Subject::new(Op::Raise, Some(&request.name), Some(request.owner));
        Box::pin(self.send(what, move |node| node.raise(request)))
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        let what = Subject::new(Op::Release, Some(&request.name), Some(request.owner));
        Box::pin(self.send(what, move |node| node.release(request)))
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        let what = Subject::new(Op::Mark, Some(&request.name), Some(request.owner));
        Box::pin(self.send(what, move |node| node.revoke(request)))
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(self.send(Subject::of_period(&request), move |node| node.period(scope, request)))
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        let what = Subject::new(Op::Inspect, Some(&name), None);
        Box::pin(self.send(what, move |node| node.inspect(name)))
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.send_watch(name.clone(), move |node| node.watch(name))
    }

    /// Counts as an [`Op::Release`] without an owner.
    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        let what = Subject::new(Op::Release, Some(&place.queue), None);
        Box::pin(self.send(what, move |node| node.leave_queue(place)))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        self.send_watch(blocker.name().clone(), move |node| node.watch_blocker(blocker))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(self.send(Subject::new(Op::Examine, None, None), |node| node.examine()))
    }

    fn clock(&self) -> Option<ClockReading> {
        self.seen().clock
    }

    fn memory_status(&self) -> MemoryStatus {
        self.seen().status
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.seen().incarnation
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(self.send(Subject::new(Op::Mark, None, None), move |node| node.mark(request)))
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(self.send(Subject::new(Op::Probe, None, None), move |node| node.swap_roster(expected, new)))
    }
}
