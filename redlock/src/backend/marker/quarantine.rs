//! Applies the [rules for a new or replaced store](crate::protocol::safety::replacement) to the
//! replies of one node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryFutureExt as _;

use crate::backend::fault::Fault;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::node::{
    Cause, IdStatus, Mark, MarkRequest, MemoryStatus, NodeError, NodeErrorKind, NodeFuture, Refusal,
    RefusalReason, Reply,
};
use crate::protocol::safety::replacement::{ADMITTED, AgedId, QuarantineTimer, has_lost_id};
use crate::telemetry::events;
use crate::telemetry::log::Route;

/// A quarantine that this client enforces, because the store cannot. Extensions are still allowed
/// during it, so that holders can restore their locks.
#[derive(Debug)]
pub(crate) struct Quarantine {
    node: Arc<str>,
    env: Arc<dyn Env>,
    /// Whether the store must have an id that is old enough.
    needs_old_id: bool,
    state: Mutex<State>,
    /// Whether a quarantine has been logged.
    is_logged: AtomicBool,
}

#[derive(Debug)]
struct State {
    timer: QuarantineTimer,
    /// The store's id, as last read.
    id: Option<Arc<str>>,
    /// The age that the store itself has on record for this id.
    stored_age: Duration,
}

impl Quarantine {
    pub(crate) fn new(node: &Arc<str>, env: &Arc<dyn Env>, timer: QuarantineTimer) -> Self {
        Self {
            node: Arc::clone(node),
            env: Arc::clone(env),
            needs_old_id: false,
            state: Mutex::new(State { timer, id: None, stored_age: Duration::ZERO }),
            is_logged: AtomicBool::new(false),
        }
    }

    /// Records that the store has lost its data.
    pub(crate) fn begin(&self) {
        let now = self.env.now();
        let mut state = lock(&self.state);
        let before = state.timer;
        state.timer.begin(now);
        drop(state);

        self.log_loss(before, now);
    }

    fn log_loss(&self, before: QuarantineTimer, now: Instant) {
        if !before.follows_loss(now) {
            self.is_logged.store(true, Ordering::Relaxed);
            events::node_quarantined(Route::Queued, &self.node, before.length());
        }
    }

    pub(crate) fn left(&self) -> Option<Duration> {
        let now = self.env.now();
        let state = lock(&self.state);

        // The quarantine has yet to begin, so all of it is left.
        if self.needs_old_id && state.id.is_none() {
            return Some(state.timer.length());
        }
        state.timer.left(now)
    }

    /// Returns the refusal for an acquire during the quarantine, or `None` if the acquire may go to
    /// the store.
    pub(crate) fn refusal(&self) -> Option<Reply> {
        let left = self.left()?;

        // A young id is logged only here, because it is of no concern to `init` or to a reader.
        if !self.is_logged.swap(true, Ordering::Relaxed) {
            events::node_quarantined(Route::Queued, &self.node, left);
        }
        Some(Reply::Refused(Refusal::new(RefusalReason::Quarantined, Some(left))))
    }

    /// Fails during the quarantine, when a lock that is missing from the store may still have a
    /// holder.
    pub(crate) fn validate_vacancy(&self) -> Result<(), Fault> {
        let Some(left) = self.left() else { return Ok(()) };

        let seconds = left.as_millis().div_ceil(1_000);
        let mut detail =
            format!("it is new or has lost its data, so its holders are unknown for another {seconds} s");

        // A reader cannot create the id, or store its age.
        if self.needs_old_id {
            detail += "; if no client takes locks, run `redlock wait` to end the quarantine";
        }
        Err(Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(Cause::Quarantined))
    }
}

/// # The restart guard of etcd and ZooKeeper
impl Quarantine {
    /// With the restart guard, the quarantine also lasts while the store's id is missing or young.
    pub(crate) fn with_restart_guard(self, on: bool) -> Self {
        Self { needs_old_id: on, ..self }
    }

    pub(crate) fn has_restart_guard(&self) -> bool {
        self.needs_old_id
    }

    /// The time for which a new store grants nothing.
    pub(crate) fn length(&self) -> Duration {
        lock(&self.state).timer.length()
    }

    /// The store's id, as last read.
    pub(crate) fn id(&self) -> Option<Arc<str>> {
        lock(&self.state).id.clone()
    }

    /// Records the store's id, and the part of its age that every client can read. Returns whether
    /// the store has lost its data.
    pub(crate) fn record_id(&self, found: Option<AgedId<'_>>, stored_age: Duration) -> bool {
        let now = self.env.now();
        let stored_age = if self.needs_old_id { stored_age } else { ADMITTED };

        // The id and the timer change together, so that no request sees a new id without its wait.
        let mut state = lock(&self.state);
        let before = state.timer;
        let earlier = state.id.take();
        let has_lost_data = has_lost_id(earlier.as_deref(), found.map(|found| found.id));
        if has_lost_data {
            state.timer.begin(now);
        }
        if let Some(AgedId { id, age }) = found {
            state.timer.record_id(now, earlier.as_deref(), AgedId { id, age: age.max(stored_age) });
            state.id = Some(id.into());
        }
        state.stored_age = stored_age;
        drop(state);

        if has_lost_data {
            self.log_loss(before, now);
        }
        has_lost_data
    }

    /// Whether this client knows that the id is old enough, and the store does not show that yet.
    pub(crate) fn should_store_age(&self) -> bool {
        let now = self.env.now();
        let state = lock(&self.state);
        state.id.is_some() && state.stored_age < state.timer.length() && !state.timer.is_id_young(now)
    }

    /// Whether the id must be read again. That is the case during a quarantine, which another
    /// client's `init` can end, and until its end is stored.
    pub(crate) fn needs_check(&self) -> bool {
        self.needs_old_id && (self.left().is_some() || self.should_store_age())
    }

    /// Ends the quarantine, because an operator has confirmed that nobody holds a lock.
    pub(crate) fn end(&self) {
        lock(&self.state).timer.end();
    }

    pub(crate) fn id_status(&self) -> IdStatus {
        if !self.needs_old_id {
            return IdStatus::Ignored;
        }

        let now = self.env.now();
        let state = lock(&self.state);
        if state.timer.follows_loss(now) {
            return IdStatus::Lost;
        }
        if state.id.is_none() {
            return IdStatus::Missing;
        }
        state.timer.left(now).map_or(IdStatus::Old, IdStatus::Young)
    }
}

/// Handles a request to mark an ensemble. It keeps no marker, so only [`Mark::Init`] has a meaning.
pub(crate) fn mark(
    node: &Arc<str>,
    request: MarkRequest,
    admit: impl FnOnce() -> NodeFuture<()>,
) -> NodeFuture<MemoryStatus> {
    if !matches!(request.mark, Mark::Init { .. }) {
        let error = NodeError::not_applied(node, NodeErrorKind::Unsupported, "the node keeps no marker");
        return Box::pin(std::future::ready(Err(error)));
    }

    Box::pin(admit().map_ok(|()| MemoryStatus::Unguarded))
}
