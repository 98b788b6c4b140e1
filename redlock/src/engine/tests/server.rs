//! An address that leads to a store in memory. A test can fail or delay each kind of request.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryFutureExt;

use crate::env::{Env, MutexGuard, lock};
use crate::id::LockName;
use crate::node::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Call {
    Probe,
    Examine,
    Acquire,
    Extend,
    Raise,
    Release,
    Revoke,
    Inspect,
    List,
    ReadPeriod,
    WritePeriod,
    Mark,
    SwapRoster,
}

/// The behaviour of a server, and the requests that it has received.
#[derive(Default)]
pub(super) struct State {
    /// The index of the store to which the address leads.
    pub(super) store: usize,
    pub(super) is_down: bool,
    pub(super) abilities: Abilities,
    pub(super) instance: Option<String>,
    pub(super) examination: Examination,
    /// Probes report no counter bound, as after a change of the marker that the connection has
    /// missed.
    pub(super) hides_counter_bound: bool,
    /// Replaces the present reading of the store's clock.
    pub(super) clock: Option<ClockReading>,
    /// The number of empty pages in front of the list of locks.
    pub(super) empty_pages: usize,
    pub(super) failures: HashMap<Call, NodeErrorKind>,
    /// The time from the effect of a request to its reply.
    pub(super) delays: HashMap<Call, Duration>,
    pub(super) calls: Vec<Call>,
    pub(super) marks: Vec<Mark>,
    pub(super) extensions: Vec<ExtendRequest>,
    pub(super) revocations: Vec<RevokeRequest>,
}

pub(super) struct Server {
    pub(super) address: Arc<str>,
    pub(super) env: Arc<dyn Env>,
    pub(super) stores: Vec<Arc<dyn Node>>,
    pub(super) state: Mutex<State>,
}

impl Server {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn store(&self) -> Arc<dyn Node> {
        Arc::clone(&self.stores[self.state().store])
    }

    fn list_after(self: Arc<Self>, empty_pages: usize) -> NodeFuture<NamePage> {
        if empty_pages == 0 {
            return self.serve(Call::List, self.store().list());
        }

        let server = Arc::clone(&self);
        let next: NodeFuture<NamePage> = Box::pin(async move { server.list_after(empty_pages - 1).await });
        self.serve(Call::List, Box::pin(async { Ok(NamePage::new(Vec::new(), Some(next))) }))
    }

    fn serve<T: Send + 'static>(&self, call: Call, request: NodeFuture<T>) -> NodeFuture<T> {
        let mut state = self.state();
        state.calls.push(call);

        let failure =
            if state.is_down { Some(&NodeErrorKind::Unreachable) } else { state.failures.get(&call) };
        if let Some(&kind) = failure {
            let error = NodeError::without_effect(&self.address, kind, "failed by the test");
            return Box::pin(async { Err(error) });
        }

        let Some(&delay) = state.delays.get(&call) else { return request };
        let delayed = self.env.sleep_until(self.env.now() + delay);
        Box::pin(async {
            let reply = request.await;
            delayed.await;
            reply
        })
    }
}

impl wrapper::NodeWrapper for Server {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.stores[self.state().store]
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        let declared = self.state().abilities;
        Abilities { can_revoke: true, has_queue: true, can_share: true, has_periods: true, ..declared }
    }

    fn clock(&self) -> Option<ClockReading> {
        let present = self.store().clock();
        self.state().clock.or(present)
    }

    fn memory_status(&self) -> MemoryStatus {
        if self.state().is_down { MemoryStatus::Unknown } else { self.store().memory_status() }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(self.serve(Call::Probe, self.store().probe()).map_ok(move |identity| {
            let state = self.state();
            let ceiling = if state.hides_counter_bound { None } else { identity.ceiling };
            Identity { ceiling, instance: state.instance.clone(), ..identity }
        }))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        let examination = self.state().examination.clone();
        self.serve(Call::Examine, Box::pin(async { Ok(examination) }))
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.serve(Call::Acquire, self.store().acquire(request))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.state().extensions.push(request.clone());
        self.serve(Call::Extend, self.store().extend(request))
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.serve(Call::Raise, self.store().raise(request))
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.serve(Call::Release, self.store().release(request))
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        self.state().revocations.push(request.clone());
        self.serve(Call::Revoke, self.store().revoke(request))
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        self.serve(Call::Inspect, self.store().inspect(name))
    }

    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        let empty_pages = self.state().empty_pages;
        self.list_after(empty_pages)
    }

    fn list_periods(self: Arc<Self>, scope: PeriodScope) -> NodeFuture<NamePage> {
        self.serve(Call::List, self.store().list_periods(scope))
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        let call = if request.write.is_some() { Call::WritePeriod } else { Call::ReadPeriod };
        self.serve(call, self.store().period(scope, request))
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        self.state().marks.push(request.mark);
        self.serve(Call::Mark, self.store().mark(request))
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        self.serve(Call::SwapRoster, self.store().swap_roster(expected, new))
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}
