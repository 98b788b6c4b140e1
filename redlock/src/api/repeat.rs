//! The loop of work that repeats: wait for a turn, work, release, and back off after an error.
//! Leaders and periodic jobs share it. They differ in their [`Role`].

mod failures;

use std::ops::ControlFlow;
use std::time::Duration;

use futures::future::{BoxFuture, poll_immediate};

use crate::api::cancel::run_until;
use crate::api::guard::Held;
use crate::id::FencingToken;
use crate::protocol::StepError;
use crate::protocol::safety::stop::Cutoff;
use failures::{FailureReport, Failures};
pub(super) use failures::{always_continue, end_with_jitter};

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
