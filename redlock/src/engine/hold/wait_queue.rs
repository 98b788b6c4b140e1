//! A waiter's entries in the wait queues of the nodes: which nodes have one, and their removal.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::engine::dispatch::is_skipped;
use crate::engine::fleet::Driver;
use crate::env::lock;
use crate::id::{Instant, OwnerToken};
use crate::node::{Effect, NodeError, NodeErrorKind, QueuePlace, RefusalReason, Reply, Ticket};
use crate::protocol::{NodeMask, RequestKind};

/// The pause before a failed leave is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Drop guard: leaves the wait queue on every node that may have an entry.
#[derive(Debug)]
pub(crate) struct Enqueued(Arc<QueueEntries>);

/// Shared with the rounds that carry the ticket, because their replies may come after the waiter has left.
#[derive(Debug)]
pub(crate) struct QueueEntries {
    driver: Arc<Driver>,
    pub(crate) place: QueuePlace,
    node_timeout: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The nodes that may have an entry.
    entered: NodeMask,
    was_granted: bool,
    has_left: bool,
    /// The owner whose releases carry the ticket.
    releasing: Option<OwnerToken>,
}

impl Enqueued {
    pub(crate) fn new(driver: &Arc<Driver>, place: QueuePlace, node_timeout: Duration) -> Self {
        let state = Mutex::default();
        Self(Arc::new(QueueEntries { driver: Arc::clone(driver), place, node_timeout, state }))
    }

    pub(crate) fn entries(&self) -> &Arc<QueueEntries> {
        &self.0
    }

    /// Lets the releases of this owner remove the entries, which saves a request to each node.
    pub(crate) fn leave_with_release(&self, owner: OwnerToken) {
        self.0.state().releasing = Some(owner);
    }
}

impl Drop for Enqueued {
    fn drop(&mut self) {
        let entries = &self.0;
        // After a fork the entries belong to the parent.
        if entries.driver.was_left_by_fork() {
            return;
        }
        entries.leave_all();
    }
}

impl QueueEntries {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Takes a node's reply to an acquire that carried the ticket. Only a refusal writes an entry.
    pub(crate) fn on_reply(self: &Arc<Self>, node: usize, reply: &Result<Reply, NodeError>) {
        let mut state = self.state();
        state.was_granted |= matches!(reply, Ok(Reply::Granted(_)));
        let may_have_entered = match reply {
            Ok(Reply::Granted(_)) => false,
            Ok(Reply::Refused(refusal)) => {
                matches!(refusal.reason, RefusalReason::Held | RefusalReason::Queued)
            }
            // The lock was free on all other nodes. A hung node must not get a leave for each such acquire.
            Err(_) if state.was_granted && state.entered.len() == 0 => false,
            Err(error) => error.effect == Effect::Unknown,
        };
        if !may_have_entered {
            return;
        }
        state.entered.insert(node);
        if state.has_left {
            drop(state);
            self.leave(node);
        }
    }

    /// The ticket that this release carries. Call [`leave`](Self::leave) unless its reply confirms the removal.
    pub(crate) fn take_for_release(&self, node: usize, owner: OwnerToken) -> Option<Ticket> {
        let mut state = self.state();
        let takes = state.releasing == Some(owner) && !state.has_left && state.entered.remove(node);
        takes.then_some(self.place.ticket)
    }

    /// Leaves the queue on every node that may have an entry.
    pub(crate) fn leave_all(self: &Arc<Self>) {
        let mut state = self.state();
        let entered = if state.has_left { NodeMask::default() } else { state.entered };
        state.has_left = true;
        drop(state);
        (0..self.driver.nodes().len())
            .filter(|&node| entered.contains(node))
            .for_each(|node| self.leave(node));
    }

    /// Removes the entry from one node. A shutdown waits for that as for a release, unless the node is silent.
    pub(crate) fn leave(self: &Arc<Self>, node: usize) {
        self.driver.note_release();
        self.send_leave(node, self.driver.env.now().saturating_add(QueuePlace::MAX_LIFETIME), true);
    }

    /// Repeats the request if it was skipped or has an unknown effect, until the entry has expired.
    fn send_leave(self: &Arc<Self>, node: usize, expired_at: Instant, is_awaited: bool) {
        let entries = Arc::clone(self);
        let callback = move |reply: Result<(), NodeError>| {
            let env = Arc::clone(&entries.driver.env);
            let retry_at = env.now().saturating_add(RETRY_INTERVAL);
            let error = reply.err().filter(|error| error.effect == Effect::Unknown || is_skipped(error));
            let is_over = retry_at >= expired_at || error.is_none();
            let is_silent = error.is_some_and(|error| error.kind == NodeErrorKind::Timeout)
                && entries.driver.dispatcher.is_down(node);
            if is_awaited && (is_over || is_silent) {
                entries.driver.note_settled();
            }
            if is_over {
                return;
            }
            let pause = env.sleep_until(retry_at);
            env.spawn(Box::pin(async move {
                pause.await;
                entries.send_leave(node, expired_at, is_awaited && !is_silent);
            }));
        };
        let reply = Arc::clone(&self.driver.nodes()[node]).leave_queue(self.place.clone());
        self.driver.dispatcher.request(
            node,
            &self.place.queue,
            RequestKind::FollowUp,
            self.node_timeout,
            reply,
            callback,
        );
    }
}
