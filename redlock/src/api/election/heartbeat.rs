//! Follows the heartbeats of a candidate's terms, to tell whether its work is stuck or stalls
//! repeatedly. The lease decides whether one term has stalled.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::api::supervision::{Heartbeats, WorkEvent, WorkState};
use crate::{Held, Instant};

/// The work counts as recovered from earlier stalls once a term has lasted this many heartbeat
/// timeouts.
const RECOVERY_TIMEOUTS: u32 = 3;

/// A handle that each clone of a [`Term`](super::Term) holds. The work counts as running while
/// any of these handles exists.
pub(super) type InUse = watch::Receiver<()>;

pub(super) struct Heartbeat {
    pub(super) timeout: Duration,
    held: Held,
    /// Closed when no [`InUse`] handle is left.
    users: watch::Sender<()>,
    started: Instant,
    /// When each of the two previous terms stalled, if it did. The most recent term comes first.
    earlier: [Option<Instant>; 2],
}

impl Heartbeat {
    /// The start of the term counts as the first heartbeat.
    pub(super) fn start(timeout: Duration, held: &Held, previous: Option<&Self>) -> Arc<Self> {
        let started = held.now();
        held.report(WorkEvent::ExpectHeartbeats(timeout));

        let earlier = previous.map_or([None; 2], |previous| [previous.stalled_at(), previous.earlier[0]]);
        Arc::new(Self { timeout, held: held.clone(), users: watch::Sender::new(()), started, earlier })
    }

    pub(super) fn in_use(&self) -> InUse {
        self.users.subscribe()
    }

    fn progress(&self) -> Heartbeats {
        self.held.work(WorkState::heartbeats)
    }

    /// The time at which the term stalled, if it has.
    pub(super) fn stalled_at(&self) -> Option<Instant> {
        self.progress().stalled_at()
    }

    /// The time of the latest stall, if two terms in a row have stalled and the work has not
    /// recovered.
    pub(super) fn repeated_stall(&self) -> Option<Instant> {
        let age = self.held.now().saturating_since(self.started);
        let is_young = age < self.timeout.saturating_mul(RECOVERY_TIMEOUTS);
        let [previous, before_previous] = self.earlier;

        match self.progress() {
            Heartbeats::Stalled(at) | Heartbeats::Resumed(at) if previous.is_some() => Some(at),
            // The two previous terms stalled, and this one has not yet lasted long enough to prove
            // a recovery.
            Heartbeats::Due { .. } if is_young && before_previous.is_some() => previous,
            _ => None,
        }
    }

    /// Completes when the term has stalled. Cancel safe and level-triggered.
    pub(super) async fn stalled(&self) {
        self.held.until_heartbeats(|heartbeats| heartbeats.stalled_at().is_some()).await;
    }

    /// Whether the work has stalled, and has neither ended nor sent a heartbeat since.
    pub(super) fn is_stuck(&self) -> bool {
        is_silent(self.progress()) && !self.users.is_closed()
    }

    /// Completes when the work is not stuck. Cancel safe and level-triggered.
    pub(super) async fn not_stuck(&self) {
        tokio::select! {
            biased;
            () = self.users.closed() => {}
            () = self.held.until_heartbeats(|heartbeats| !is_silent(heartbeats)) => {}
        }
    }
}

fn is_silent(heartbeats: Heartbeats) -> bool {
    matches!(heartbeats, Heartbeats::Stalled(_))
}

/// Runs `step` between the grant and the start of the term, and returns whether it took longer than
/// `limit`.
///
/// At that point the lock is already being renewed, but there is no work yet to send heartbeats.
/// Exceeding the limit therefore stops the renewal, even if the caller hangs.
pub(super) async fn stalls_during(
    step: impl Future<Output = ()>,
    limit: Option<Duration>,
    held: &Held,
) -> bool {
    if let Some(limit) = limit {
        held.report(WorkEvent::ExpectHeartbeats(limit));
    }

    step.await;
    held.report(WorkEvent::EndHeartbeats);
    held.work(WorkState::has_stalled)
}
