//! The reaction to errors of repeating work: how long to back off, when to give up, and what to
//! log.

use std::fmt::Display;
use std::ops::ControlFlow;
use std::time::Duration;

use super::WorkEnd;
use crate::api::guard::Held;
use crate::env::Env;
use crate::id::{FencingToken, Instant, LockName};
use crate::protocol::StepError;
use crate::telemetry::events;

/// The pause after the first error. It is long enough that even replicas that only poll get a turn.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// The longest pause after repeated errors. With jitter it reaches the default TTL, which is also
/// how long it takes to replace a dead holder.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The work counts as recovered after a turn of this length. It is longer than the usual connect
/// timeouts.
const MIN_STABLE_TURN: Duration = Duration::from_secs(60);

/// Classifies the work's result for `keep_running`, where no result ends the loop.
pub(in crate::api) fn always_continue<E: Display>(result: Result<(), E>) -> ControlFlow<!, WorkEnd> {
    ControlFlow::Continue(match result {
        Ok(()) => WorkEnd::Done,
        Err(error) => WorkEnd::Failed(format!("{error:#}")),
    })
}

/// The end of a pause that begins now, and lasts for a random time between `min` and twice `min`.
pub(in crate::api) fn end_with_jitter(env: &dyn Env, min: Duration) -> Instant {
    let now = env.now();
    if min.is_zero() {
        return now;
    }

    let spread = u64::try_from(min.as_nanos()).unwrap_or(u64::MAX);
    now.saturating_add(min + Duration::from_nanos(env.jitter() % spread))
}

/// The recent errors of the work.
#[derive(Default)]
pub(super) struct Failures {
    /// The pause after the latest turn.
    pub(super) pause: Duration,
    /// The pause after the latest error. Zero once the work has recovered.
    backoff: Duration,
    /// How many turns in a row have failed on an impossible step, and its latest refusal.
    futile: Option<(u32, StepError)>,
}

impl Failures {
    /// Chooses the pause after a turn whose work has been dropped, and returns its error.
    pub(super) fn record(
        &mut self,
        held: &Held,
        epoch: Option<FencingToken>,
        end: &WorkEnd,
    ) -> Option<FailureReport> {
        let is_stable = held.now().saturating_since(held.acquired_at()) >= MIN_STABLE_TURN;
        if is_stable || matches!(end, WorkEnd::Done) {
            self.backoff = Duration::ZERO;
        }

        self.pause = Duration::ZERO;
        let futile_turns = self.futile.take().map_or(0, |(turns, _)| turns);
        let WorkEnd::Failed(error) = end else { return None };
        self.futile = held.work(|work, _| work.impossible_step()).map(|refusal| (futile_turns + 1, refusal));

        // Do not back off if the work has probably only passed on the refusal of a step.
        let valid_until = held.valid_until();
        let follows_refusal = held.work(|work, _| work.has_refused_step(valid_until));
        if !follows_refusal {
            self.backoff = (2 * self.backoff).clamp(MIN_BACKOFF, MAX_BACKOFF);
            self.pause = self.backoff;
        }

        Some(FailureReport { name: held.name().clone(), epoch, error: error.clone(), follows_refusal })
    }

    /// The refusal of an impossible step, if at least this many turns in a row have failed on it.
    pub(super) fn futile_for(&mut self, min_turns: u32) -> Option<StepError> {
        self.futile.take_if(|(turns, _)| *turns >= min_turns).map(|(_, refusal)| refusal)
    }
}

/// An error of the work, which is logged when this value is dropped.
pub(super) struct FailureReport {
    name: LockName,
    /// `None` for a periodic job.
    epoch: Option<FencingToken>,
    error: String,
    follows_refusal: bool,
}

impl Drop for FailureReport {
    fn drop(&mut self) {
        let Self { name, epoch, error, follows_refusal } = self;
        match (*epoch, *follows_refusal) {
            (Some(epoch), false) => events::work_failed(name, epoch, error),
            (Some(epoch), true) => events::work_ended_after_refusal(name, epoch, error),
            (None, false) => events::job_failed(name, error),
            (None, true) => events::job_ended_after_refusal(name, error),
        }
    }
}
