//! Waits until the nodes notify that a lock may be free, or that a wait queue has capacity.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::engine::fleet::Driver;
use crate::env::Env;
use crate::id::{Instant, LockName, nanos};
use crate::node::{Blocker, LockMode, NodeFuture, QueuePlace, Watch};

/// How often a waiter polls even though a quorum can notify it, in case a notification is lost.
/// Jitter makes each wait up to twice this long.
const FALLBACK_POLL_INTERVAL: Duration = Duration::from_secs(6);

/// The watches of one waiter, one for each node. Dropping it ends them.
pub(crate) struct Watching {
    driver: Arc<Driver>,
    target: Target,
    /// Empty until something is watched.
    nodes: Vec<WatchState>,
}

/// What the waiter is waiting for. It is passed to either [`watch`](crate::node::Node::watch) or
/// [`watch_blocker`](crate::node::Node::watch_blocker).
enum Target {
    /// The lock must become free.
    Name(LockName),
    /// A writer must leave, or a full queue must shrink.
    Blocker(Blocker),
}

/// The state of the watch on one node.
enum WatchState {
    /// No watch was requested, or the node cannot notify.
    Silent,
    /// The watch is being set.
    Arming(NodeFuture<Watch>),
    /// The watch is set, so later changes will be notified.
    Watched(Watch),
    /// The node has notified that the name may be free.
    Free,
}

impl Watching {
    /// Creates the state for watching a lock, without setting any watches yet.
    pub(crate) fn new(driver: &Arc<Driver>, name: &LockName, mode: LockMode) -> Self {
        let target = match mode {
            LockMode::Exclusive => Target::Name(name.clone()),
            LockMode::Shared => Target::Blocker(Blocker::Writer(name.clone())),
        };
        Self { driver: Arc::clone(driver), target, nodes: Vec::new() }
    }

    /// Like [`new`](Self::new), for a waiter that found the wait queue full. A notification then
    /// means that the node's queue may have room, not that the lock may be free.
    pub(crate) fn for_full_queue(driver: &Arc<Driver>, place: QueuePlace) -> Self {
        Self {
            driver: Arc::clone(driver),
            target: Target::Blocker(Blocker::FullQueue(place)),
            nodes: Vec::new(),
        }
    }

    /// Returns `true` once a quorum has notified that the name may be free, or `false` when it is
    /// time to poll. The poll is due at `poll_at` if too few nodes can notify, and otherwise after
    /// several seconds.
    ///
    /// A new watch also checks the node's current state, so a release since the last round is not
    /// missed. We wait for a quorum because a release reaches the nodes at slightly different
    /// times, and a round sent after the first notification would split the votes.
    ///
    /// Cancel safe: what is watched stays watched until this is dropped.
    pub(super) fn until_free(&mut self, poll_at: Instant) -> UntilFree<'_> {
        UntilFree { watching: self, poll_at, timers: None }
    }

    /// Whether this node has accepted its watch.
    pub(super) fn can_notify(&self, node: usize) -> bool {
        matches!(self.nodes.get(node), Some(WatchState::Watched(_) | WatchState::Free))
    }

    pub(super) fn can_quorum_notify(&self) -> bool {
        let notifying = (0..self.nodes.len()).filter(|&node| self.can_notify(node)).count();
        notifying >= self.driver.quorum.size()
    }

    fn is_free(&self) -> bool {
        let free = self.nodes.iter().filter(|node| matches!(node, WatchState::Free)).count();
        free >= self.driver.quorum.size()
    }

    /// Advances the watch on each node.
    pub(super) fn poll_nodes(&mut self, context: &mut Context<'_>) {
        for node in &mut self.nodes {
            node.poll(context);
        }
    }

    /// Sets a watch on each node without one. A node that was free needs a new one, because a watch
    /// fires only once.
    pub(super) fn arm(&mut self) {
        self.nodes.resize_with(self.driver.nodes().len(), || WatchState::Silent);
        for (state, node) in self.nodes.iter_mut().zip(self.driver.nodes()) {
            if matches!(state, WatchState::Silent | WatchState::Free) {
                *state = WatchState::Arming(match &self.target {
                    Target::Name(name) => Arc::clone(node).watch(name.clone()),
                    Target::Blocker(blocker) => Arc::clone(node).watch_blocker(blocker.clone()),
                });
            }
        }
    }
}

/// The future of [`Watching::until_free`]. Its owner can read the state of the watches between
/// polls.
pub(super) struct UntilFree<'a> {
    pub(super) watching: &'a mut Watching,
    poll_at: Instant,
    /// `None` until the first poll, which also sets the watches.
    timers: Option<Timers>,
}

struct Timers {
    /// The time for the next poll while a quorum can notify, in case a notification is lost.
    fallback: BoxFuture<'static, ()>,
    /// The time for the next poll while too few nodes can notify.
    poll: BoxFuture<'static, ()>,
}

impl Timers {
    fn start(env: &dyn Env, poll_at: Instant) -> Self {
        let jitter = Duration::from_nanos(env.jitter() % nanos(FALLBACK_POLL_INTERVAL));
        let fallback_at = env.now().saturating_add(FALLBACK_POLL_INTERVAL.saturating_add(jitter));
        Self { fallback: env.sleep_until(fallback_at), poll: env.sleep_until(poll_at) }
    }
}

impl Future for UntilFree<'_> {
    type Output = bool;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<bool> {
        let Self { watching, poll_at, timers } = self.get_mut();
        if timers.is_none() {
            watching.arm();
        }
        let timers = timers.get_or_insert_with(|| Timers::start(&*watching.driver.env, *poll_at));

        watching.poll_nodes(context);
        if watching.is_free() {
            return Poll::Ready(true);
        }

        let timer = if watching.can_quorum_notify() { &mut timers.fallback } else { &mut timers.poll };
        timer.poll_unpin(context).map(|()| false)
    }
}

impl WatchState {
    /// Advances the watch as far as it can. Errors are dropped, because the node itself logs why it
    /// cannot notify.
    fn poll(&mut self, context: &mut Context<'_>) {
        if let Self::Arming(arming) = self
            && let Poll::Ready(result) = arming.as_mut().poll(context)
        {
            *self = match result {
                Ok(watch) => Self::Watched(watch),
                Err(_) => Self::Silent,
            };
        }

        if let Self::Watched(watch) = self
            && let Poll::Ready(result) = watch.as_mut().poll(context)
        {
            *self = match result {
                Ok(()) => Self::Free,
                Err(_) => Self::Silent,
            };
        }
    }
}
