//! The operations of a node that is a single Redis master.
//!
//! [`reconnect`] and [`connect`] keep a session open. A [`request`] is sent on that session, and
//! its [`callback`] turns the [`outcome`] into the node's reply.

mod address_check;
pub(super) mod callback;
mod connect;
mod diagnosis;
mod errors;
mod list;
mod noscript_retry;
mod outcome;
mod period;
mod reconnect;
mod request;
mod restart_guard;
mod route_check;
mod waiting;
pub(super) mod wakeups;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};

use crate::backend::connection::reconnect::ConnectionState;
use crate::backend::connection::task::Task;
use crate::backend::redis::RedisNode;
use crate::backend::redis::session::failover::Failover;
use crate::backend::redis::session::state::{NodeState, Session};
use crate::backend::redis::session::{preflight, roster};
use crate::env::{MutexGuard, Process, lock};
use crate::id::{Instant, LockName};
use crate::node::clock::NodeClock;
use crate::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, GuardGap, Identity,
    Incarnation, Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeError, NodeFuture, NodeRequest,
    PeriodRecord, PeriodRequest, PeriodScope, QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply,
    RevokeRequest, Watch,
};
use wakeups::{Until, Wakeups};

impl RedisNode {
    /// Does not connect yet.
    pub(super) fn new(state: Arc<NodeState>, failover: Option<Arc<dyn Failover>>) -> Arc<Self> {
        Arc::new(Self {
            process: Process::current(),
            wakeups: Wakeups::new(&state),
            state,
            failover,
            marker_refusal: Mutex::default(),
            was_probed: false.into(),
            task: OnceLock::new(),
        })
    }

    /// Starts the task that keeps the node connected, unless it is running.
    pub(super) fn start_connecting(&self) {
        let run = || reconnect::run(Arc::clone(&self.state), self.failover.clone());
        self.task.get_or_init(|| Task::start(&*self.state.env, run()));
    }

    /// The current session, or the reason why there is none.
    #[inline]
    pub(super) fn session(&self) -> Result<Arc<Session>, NodeError> {
        match &*self.state.connectivity.now() {
            ConnectionState::Connected(session) => Ok(Arc::clone(session)),
            ConnectionState::Connecting => Err(self.still_connecting()),
            ConnectionState::Disconnected(failure) => Err(self.down(failure)),
        }
    }

    pub(super) fn node_clock(&self) -> MutexGuard<'_, NodeClock> {
        lock(&self.state.clock)
    }
}

impl Node for RedisNode {
    fn address(&self) -> &str {
        &self.state.address
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            awaits_replicas: self.failover.as_ref().is_some_and(|failover| failover.awaits_replicas()),
            guard_gap: (!self.state.config.restart_guard).then_some(GuardGap::StartedWithout),
            ..common_abilities()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let called_at = self.state.env.now();
            let was_probed = self.was_probed.swap(true, Ordering::Relaxed);
            self.start_connecting();
            let session =
                self.session_with_scripts().await.map_err(|failure| failure.to_error(&self.state.address))?;

            // The handshake's readings only serve a client's start. A later probe may be for an
            // operator's report, which needs more.
            if was_probed {
                session.discard_readings();
            }

            let identity = match &session.first_probe {
                // Reuse the handshake's probe only if it was sent after this call began. A floor is
                // computed from the probe's counter bound, so the result must not be older than the
                // call.
                Some((sent, identity)) if *sent > called_at => identity.clone(),
                _ => self.probe_session(&session).await?,
            };
            Ok(Identity { may_log_refused_list: list::may_log_refusal(&self, &session), ..identity })
        })
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        Some(self.state.connectivity.reconnect(&self.state.address))
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.await_reply(|node, callback| node.submit_request(NodeRequest::Acquire(request, callback), None))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.await_reply(|node, callback| node.submit_request(NodeRequest::Extend(request, callback), None))
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.await_reply(|node, callback| node.submit_request(NodeRequest::Raise(request, callback), None))
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.await_reply(|node, callback| node.submit_request(NodeRequest::Release(request, callback), None))
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        self.submit_request(request, Some(give_up_at));
        None
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        Box::pin(async move { self.revoke_owner(request).await })
    }

    /// Needs the permission `+scan`.
    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        list::first_page(self, list::Listed::Locks)
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(
            async move { self.apply_period(scope.prefix(&self.state.config.server.prefix), request).await },
        )
    }

    fn list_periods(self: Arc<Self>, scope: PeriodScope) -> NodeFuture<NamePage> {
        list::first_page(self, list::Listed::Periods(scope))
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(self.inspect_name(name))
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.wakeups.watch(&self.state.address, self.key(&name), Until::Gone)
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        Box::pin(self.leave(place))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        self.watch_for(blocker)
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let session = self.session()?;
            let examined = preflight::examine(&self.state, &session).await;
            let mut examination = examined.map_err(|failure| failure.to_error(&self.state.address))?;

            if let Some(failover) = &self.failover {
                Arc::clone(failover).examine(&mut examination);
            } else if self.state.config.socket.is_none() {
                examination.address_check = Some(diagnosis::of_master(&self.state));
            }
            Ok(examination)
        })
    }

    fn clock(&self) -> Option<ClockReading> {
        self.node_clock().latest()
    }

    fn memory_status(&self) -> MemoryStatus {
        self.state
            .connectivity
            .now()
            .session()
            .map_or(MemoryStatus::Unknown, |session| session.marker.status())
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.state.connectivity.now().session()?.incarnation()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move {
            let changed = self.change_marker(&request).await;
            self.record_marker_change(&changed);
            changed
        })
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(async move {
            let stored = roster::swap(&self.session()?.connection, &expected, &new).await;
            stored.map_err(|failure| failure.to_error(&self.state.address))
        })
    }
}

/// The abilities that one master and a Cluster have alike.
pub(super) fn common_abilities() -> Abilities {
    Abilities {
        notification: true,
        descriptions: true,
        can_revoke: true,
        has_queue: true,
        can_share: true,
        has_periods: true,
        needs_regular_checks: true,
        ..Abilities::default()
    }
}
