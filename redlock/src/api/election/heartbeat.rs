//! The heartbeats of one term, and the rule that decides whether its work has stalled.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::env::Env;
use crate::{Held, Instant};

/// The work counts as recovered from earlier stalls once a term has lasted this many heartbeat
/// timeouts.
const RECOVERY_TIMEOUTS: u32 = 3;

/// The progress of a term's work. This is a pure state machine: the current time is passed in as an
/// argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WorkState {
    /// The next heartbeat must come before this time.
    Due(Instant),
    /// No heartbeat came by this time.
    Stalled(Instant),
    /// A heartbeat arrived after the stall at this time. The work is running again, but the term
    /// still counts as stalled.
    Resumed(Instant),
    /// The term has ended without a stall.
    Ended,
}

impl WorkState {
    /// The state at time `now`. An overdue heartbeat turns into a stall.
    fn at(self, now: Instant) -> Self {
        match self {
            Self::Due(due) if now >= due => Self::Stalled(due),
            other => other,
        }
    }

    fn beat(self, now: Instant, timeout: Duration) -> Self {
        match self.at(now) {
            Self::Due(_) => Self::Due(now.saturating_add(timeout)),
            Self::Stalled(since) => Self::Resumed(since),
            other => other,
        }
    }

    fn end(self, now: Instant) -> Self {
        match self.at(now) {
            Self::Due(_) => Self::Ended,
            other => other,
        }
    }
}

/// A handle that each clone of a [`Term`](super::Term) holds. The work counts as running while
/// any of these handles exists.
pub(super) type InUse = watch::Receiver<()>;

pub(super) struct Heartbeat {
    pub(super) timeout: Duration,
    env: Arc<dyn Env>,
    /// The clock is read while this channel's lock is held, so that a heartbeat cannot undo a stall
    /// that another thread has already seen.
    progress: watch::Sender<WorkState>,
    /// Closed when no [`InUse`] handle is left.
    users: watch::Sender<()>,
    started: Instant,
    /// When each of the two previous terms stalled, if it did. The most recent term comes first.
    earlier: [Option<Instant>; 2],
}

impl Heartbeat {
    /// The start of the term counts as the first heartbeat.
    pub(super) fn start(timeout: Duration, env: &Arc<dyn Env>, previous: Option<&Self>) -> Arc<Self> {
        let started = env.now();
        let progress = watch::Sender::new(WorkState::Due(started.saturating_add(timeout)));
        let earlier = previous.map_or([None; 2], |previous| [previous.stalled_at(), previous.earlier[0]]);
        Arc::new(Self {
            timeout,
            env: Arc::clone(env),
            progress,
            users: watch::Sender::new(()),
            started,
            earlier,
        })
    }

    pub(super) fn in_use(&self) -> InUse {
        self.users.subscribe()
    }

    fn progress(&self) -> WorkState {
        let progress = self.progress.borrow();
        progress.at(self.env.now())
    }

    pub(super) fn beat(&self) {
        self.progress.send_if_modified(|progress| {
            *progress = progress.beat(self.env.now(), self.timeout);
            // Wake the waiters only if the work resumes after a stall.
            matches!(progress, WorkState::Resumed(_))
        });
    }

    /// Stops expecting heartbeats, because the term has ended.
    pub(super) fn end(&self) {
        self.progress.send_modify(|progress| *progress = progress.end(self.env.now()));
    }

    /// The time at which the term stalled, if it has.
    pub(super) fn stalled_at(&self) -> Option<Instant> {
        match self.progress() {
            WorkState::Stalled(since) | WorkState::Resumed(since) => Some(since),
            WorkState::Due(_) | WorkState::Ended => None,
        }
    }

    /// The time of the latest stall, if two terms in a row have stalled and the work has not
    /// recovered.
    pub(super) fn repeated_stall(&self) -> Option<Instant> {
        let is_young =
            self.env.now().saturating_since(self.started) < self.timeout.saturating_mul(RECOVERY_TIMEOUTS);
        let [previous, before_previous] = self.earlier;

        match self.progress() {
            WorkState::Stalled(at) | WorkState::Resumed(at) if previous.is_some() => Some(at),
            // The two previous terms stalled, and this one has not yet lasted long enough to prove
            // a recovery.
            WorkState::Due(_) if is_young && before_previous.is_some() => previous,
            _ => None,
        }
    }

    /// Completes when the term has stalled. Cancel safe and level-triggered.
    pub(super) async fn stalled(&self) {
        loop {
            match self.progress() {
                WorkState::Due(due) => self.env.sleep_until(due).await,
                WorkState::Stalled(_) | WorkState::Resumed(_) => return,
                WorkState::Ended => std::future::pending().await,
            }
        }
    }

    /// Whether the work has stalled, and has neither ended nor sent a heartbeat since.
    pub(super) fn is_stuck(&self) -> bool {
        matches!(self.progress(), WorkState::Stalled(_)) && !self.users.is_closed()
    }

    /// Completes when the work is not stuck. Cancel safe and level-triggered.
    pub(super) async fn not_stuck(&self) {
        let mut changes = self.progress.subscribe();
        while self.is_stuck() {
            tokio::select! {
                biased;
                () = self.users.closed() => {}
                _ = changes.changed() => {}
            }
        }
    }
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
    env: &Arc<dyn Env>,
) -> bool {
    let Some(limit) = limit else {
        step.await;
        return false;
    };

    let heartbeat = Heartbeat::start(limit, env, None);
    let in_use = heartbeat.in_use();

    // Watch the limit from a separate task, because the caller may stop polling. That task ends
    // when `in_use` is dropped.
    let watched = Arc::clone(&heartbeat);
    let held = held.clone();
    env.spawn(Box::pin(async move {
        tokio::select! {
            biased;
            () = watched.users.closed() => {}
            () = watched.stalled() => held.stall(),
        }
    }));

    step.await;
    heartbeat.end();
    drop(in_use);

    heartbeat.stalled_at().is_some()
}

#[cfg(test)]
mod tests {
    use super::WorkState::{Due, Ended, Resumed, Stalled};
    use super::*;

    const TIMEOUT: Duration = Duration::from_nanos(10);

    const fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn a_heartbeat_in_time_moves_the_deadline() {
        assert_eq!(Due(at(10)).beat(at(9), TIMEOUT), Due(at(19)));
        assert_eq!(Due(at(10)).beat(at(9), Duration::MAX), Due(at(u64::MAX)));
    }

    #[test]
    fn a_stall_is_final() {
        assert_eq!(Due(at(10)).at(at(10)), Stalled(at(10)));
        assert_eq!(Due(at(10)).end(at(10)), Stalled(at(10)));
        assert_eq!(Due(at(10)).beat(at(10), TIMEOUT).beat(at(11), TIMEOUT), Resumed(at(10)));
    }

    #[test]
    fn an_ended_term_never_stalls() {
        assert_eq!(Due(at(10)).end(at(9)).beat(at(11), TIMEOUT).at(at(99)), Ended);
    }
}
