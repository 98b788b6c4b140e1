//! Applies the [rule for a replaced store](crate::protocol::safety::replacement::QuarantineTimer)
//! to the replies of one node.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::failure::Failure;
use crate::env::{Env, lock};
use crate::node::{NodeErrorKind, Refusal, RefusalReason, Reply};
use crate::protocol::safety::replacement::QuarantineTimer;
use crate::telemetry::events;
use crate::telemetry::log::Route;

/// A quarantine that is tracked by this client and not stored on the node. Extensions are still
/// allowed during it, so that holders can restore their locks.
#[derive(Debug)]
pub(crate) struct Quarantine {
    node: Arc<str>,
    env: Arc<dyn Env>,
    timer: Mutex<QuarantineTimer>,
}

impl Quarantine {
    pub(crate) fn new(node: &Arc<str>, env: &Arc<dyn Env>, timer: QuarantineTimer) -> Self {
        Self { node: Arc::clone(node), env: Arc::clone(env), timer: Mutex::new(timer) }
    }

    /// Records that the store has lost its data.
    pub(crate) fn begin(&self) {
        let is_new = self.left().is_none();
        lock(&self.timer).begin(self.env.now());

        if is_new && let Some(lasts) = self.left() {
            events::node_quarantined(Route::Queued, &self.node, lasts);
        }
    }

    pub(crate) fn left(&self) -> Option<Duration> {
        lock(&self.timer).left(self.env.now())
    }

    /// Returns the refusal for an acquire during the quarantine, or `None` if the acquire may go to
    /// the store.
    pub(crate) fn refusal(&self) -> Option<Reply> {
        Some(Reply::Refused(Refusal::new(RefusalReason::Quarantined, Some(self.left()?))))
    }

    /// Fails during the quarantine, when a lock that is missing from the store may still have a
    /// holder.
    pub(crate) fn validate_vacancy(&self) -> Result<(), Failure> {
        let Some(left) = self.left() else { return Ok(()) };

        let seconds = left.as_millis().div_ceil(1_000);
        let detail = format!("it has lost its data, so its holders are unknown for another {seconds} s");
        Err(Failure::new(NodeErrorKind::NotReady, detail))
    }
}
