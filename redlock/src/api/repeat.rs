//! The loop of work that repeats: wait for a turn, work, release, and back off after an error.
//! Leaders and periodic jobs share it. They differ in their [`Role`].

use std::fmt::Display;
use std::ops::ControlFlow;
use std::time::Duration;

use futures::future::{BoxFuture, poll_immediate};

use crate::api::cancel::run_until;
use crate::api::guard::Held;
use crate::env::Env;
use crate::id::{FencingToken, Instant, LockName};
use crate::protocol::StepError;
use crate::protocol::safety::stop::Cutoff;
use crate::telemetry::events;

/// The pause after the first error. It is long enough that even replicas that only poll get a turn.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// The longest pause after repeated errors. With jitter it reaches the default TTL, which is also
/// how long it takes to replace a dead holder.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The work counts as recovered after a turn of this length. It is longer than the usual connect
/// timeouts.
const MIN_STABLE_TURN: Duration = Duration::from_secs(60);

/// How the work of one turn ended.
pub(super) enum WorkEnd {
    /// The work has returned `Ok` or `Continue`.
    Done,
    /// The work has returned an error with this text.
    Failed(String),
    /// The work was dropped at this limit.
    Cancelled(Cutoff),
    /// The work has ended the loop.
    Stopped,
}

/// The way in which repeating work gets its turns, and ends them.
pub(super) trait Role {
    /// Keeps the lock for one turn.
    type Turn: Send + 'static;
    /// The argument of the work.
    type View;
    type Error;

    /// The loop ends after this many turns in a row have failed on a step that can never be admitted.
    const MAX_FUTILE_TURNS: u32;

    /// Waits for the next turn, and for at least `backoff` if that lets others go first. Returns
    /// `None` once the program has asked the loop to end.
    fn next_turn(&mut self, backoff: Duration) -> BoxFuture<'_, Result<Option<Self::Turn>, Self::Error>>;

    fn held(turn: &Self::Turn) -> &Held;

    fn view(turn: &Self::Turn) -> Self::View;

    /// Completes when the work must be dropped.
    fn cutoff<'a>(&self, turn: &'a mut Self::Turn) -> BoxFuture<'a, Cutoff>;

    /// Takes note of the end of the work, before the release. `backs_off` is set if its error counts.
    fn note_end(&mut self, turn: &Self::Turn, end: &WorkEnd, backs_off: bool);

    /// The epoch that the log shows beside a leader's errors.
    fn epoch(turn: &Self::Turn) -> Option<FencingToken>;

    /// Ends a turn. Unless the work `is_done`, the first poll sends the release.
    fn release(turn: &mut Self::Turn, is_done: bool) -> BoxFuture<'_, ()>;

    /// The error that ends the loop after the last futile turn.
    fn give_up(&self, refusal: StepError) -> Self::Error;
}

/// Calls `work` for each turn, until `classify` or the role ends the loop. This is compiled again for
/// each caller, so it only polls the work, and leaves the decisions to [`Failures`] and the role.
pub(super) async fn repeat<R: Role, T, W: Future>(
    mut role: R,
    mut work: impl FnMut(R::View) -> W,
    classify: fn(W::Output) -> ControlFlow<T, WorkEnd>,
) -> Result<Option<T>, R::Error> {
    let mut failures = Failures::default();
    loop {
        let Some(mut turn) = role.next_turn(failures.pause).await? else { return Ok(None) };
        let held = R::held(&turn).clone();
        let work = Box::pin(work(R::view(&turn)));

        let (end, value) = match run_until(&held, role.cutoff(&mut turn), work).await.map(classify) {
            Ok(ControlFlow::Continue(end)) => (end, None),
            Ok(ControlFlow::Break(value)) => (WorkEnd::Stopped, Some(value)),
            Err(cutoff) => (WorkEnd::Cancelled(cutoff), None),
        };

        let is_done = matches!(end, WorkEnd::Done);
        let report = failures.record(&held, R::epoch(&turn), &end);
        role.note_end(&turn, &end, !failures.pause.is_zero());
        Ending::<R> { turn, report }.carry_out(is_done).await;

        if value.is_some() {
            return Ok(value);
        }
        if let Some(refusal) = failures.futile_for(R::MAX_FUTILE_TURNS) {
            return Err(role.give_up(refusal));
        }
    }
}

/// Classifies the work's result for `keep_running`, where no result ends the loop.
pub(super) fn always_continue<E: Display>(result: Result<(), E>) -> ControlFlow<!, WorkEnd> {
    ControlFlow::Continue(match result {
        Ok(()) => WorkEnd::Done,
        Err(error) => WorkEnd::Failed(format!("{error:#}")),
    })
}

/// The end of a pause that begins now, and lasts for a random time between `min` and twice `min`.
pub(super) fn end_with_jitter(env: &dyn Env, min: Duration) -> Instant {
    let now = env.now();
    if min.is_zero() {
        return now;
    }

    let spread = u64::try_from(min.as_nanos()).unwrap_or(u64::MAX);
    now.saturating_add(min + Duration::from_nanos(env.jitter() % spread))
}

/// The recent errors of the work.
#[derive(Default)]
struct Failures {
    /// The pause after the latest turn.
    pause: Duration,
    /// The pause after the latest error. Zero once the work has recovered.
    backoff: Duration,
    /// How many turns in a row have failed on an impossible step, and its latest refusal.
    futile: Option<(u32, StepError)>,
}

impl Failures {
    /// Chooses the pause after a turn whose work has been dropped, and returns its error.
    fn record(&mut self, held: &Held, epoch: Option<FencingToken>, end: &WorkEnd) -> Option<FailureReport> {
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
    fn futile_for(&mut self, min_turns: u32) -> Option<StepError> {
        self.futile.take_if(|(turns, _)| *turns >= min_turns).map(|(_, refusal)| refusal)
    }
}

/// The end of a turn. The field order matters: if this is cancelled, the lock is dropped before the
/// failure is logged, so a blocking log cannot delay the release.
struct Ending<R: Role> {
    turn: R::Turn,
    report: Option<FailureReport>,
}

impl<R: Role> Ending<R> {
    async fn carry_out(mut self, is_done: bool) {
        let mut release = R::release(&mut self.turn, is_done);
        let is_finished = poll_immediate(&mut release).await.is_some();

        // Log the failure now, because it may make the program exit before the nodes have replied.
        drop(self.report.take());

        if !is_finished {
            release.await;
        }
    }
}

/// An error of the work, which is logged when this value is dropped.
struct FailureReport {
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
