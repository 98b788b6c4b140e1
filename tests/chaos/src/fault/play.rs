//! Executes a schedule of faults.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::aim::Aim;
use super::executor::{Executor, TICK};
use super::injection::{Figures, Injection, Injector};
use super::limits::Limits;
use super::schedule::Plan;
use super::steps::Steps;
use crate::history::RunEvent;

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub elapsed: Duration,
    /// The number of faults that were injected, failed or were skipped.
    pub started: usize,
    pub of: usize,
}

/// Executes a schedule until its end or until `stop` is set. Repairs all faults, even after an
/// error or a panic.
///
/// A failed injection or repair is recorded as [`RunEvent::Failed`], and the run continues. A slow
/// one postpones the rest of the schedule, and faults beyond the end of the run are skipped.
/// Returns the injected faults with their real targets, apart from those at a step.
pub fn play(
    injector: &Injector<'_>,
    plan: &Plan,
    injections: &[Injection],
    record: &dyn Fn(RunEvent),
    stop: &AtomicBool,
    progress: &dyn Fn(Progress),
) -> Result<Vec<Injection>, String> {
    let mut player = Player::new(injector, plan, record, stop, progress);
    player.play_whole_length(injections);
    player.finish()
}

/// Executes schedules, one after the other.
pub(crate) struct Player<'a> {
    pub(super) plan: &'a Plan,
    pub(super) executor: Executor<'a>,
    aim: Aim<'a>,
    pub(super) steps: Steps<'a>,
    /// The lag of the schedule's clock, which stops during a slow injection.
    postponed: Duration,
    injected: Vec<Injection>,
}

impl<'a> Player<'a> {
    pub(crate) fn new(
        injector: &'a Injector<'a>,
        plan: &'a Plan,
        record: &'a dyn Fn(RunEvent),
        stop: &'a AtomicBool,
        progress: &'a dyn Fn(Progress),
    ) -> Self {
        Self {
            plan,
            executor: Executor::new(injector, plan, record, stop, progress),
            aim: Aim::new(injector, plan),
            steps: Steps::new(injector, plan),
            postponed: Duration::ZERO,
            injected: Vec::new(),
        }
    }

    /// Begins a run with a schedule of the plan's length.
    pub(super) fn play_whole_length(&mut self, injections: &[Injection]) {
        // A long schedule takes seconds to draw, which must not displace its last faults.
        self.executor.restart_clock();

        self.play(injections, self.plan.length, &|| false);
        self.executor.sleep(self.plan.length.saturating_sub(self.executor.elapsed()));
    }

    /// Executes a schedule that starts now, until `is_done`. No fault begins after the run's time
    /// `last_start`.
    pub(super) fn play(
        &mut self,
        injections: &[Injection],
        last_start: Duration,
        is_done: &dyn Fn() -> bool,
    ) {
        let mut waiting = self.enqueue(injections);
        let mut extensions = VecDeque::new();
        self.executor.scheduled = waiting.len();

        loop {
            self.executor.waiting = waiting.len();
            let next_end = self.executor.next_end();
            let next_extension = extensions.front().copied();
            let next_start = waiting.front().map(|injection| injection.after);
            let Some(at) = [next_end, next_extension, next_start].into_iter().flatten().min() else { break };

            self.executor.sleep(at.saturating_sub(self.now()));
            if self.executor.is_stopped() {
                return;
            }
            if is_done() {
                break;
            }

            // A repair precedes an injection at the same time.
            let mut due = at;
            if next_end == Some(at) {
                self.executor.end(at);
            } else if next_extension == Some(at) {
                extensions.pop_front();
                self.aim.extend_hold_in_split(&self.executor);
            } else if let Some(injection) = waiting.pop_front() {
                if let Figures::Reaches(_) = injection.figures {
                    self.wait_for_long_hold();
                    // The lock from before the split has expired on both sides by then.
                    extensions.push_back(at + self.plan.ttl);
                }
                due = self.begin(&injection);
            }

            self.catch_up(due);
            waiting
                .retain(|injection| injection.after == at || self.postponed + injection.after <= last_start);
        }

        self.executor.end(Duration::MAX);
    }

    /// Numbers the faults of a schedule, and moves its start to the present.
    pub(super) fn enqueue(&mut self, injections: &[Injection]) -> VecDeque<Injection> {
        let start = self.now();
        let mut queue = injections.to_vec();
        for injection in &mut queue {
            injection.id = self.executor.new_id();
            injection.after += start;
        }

        queue.sort_by_key(|injection| injection.after);
        queue.into()
    }

    /// Injects a fault, and returns the time that the schedule expects afterwards.
    pub(super) fn begin(&mut self, planned: &Injection) -> Duration {
        if planned.kind.waits_for_step() {
            self.steps.run_with_variants(planned, &mut self.executor);
            return planned.ends();
        }

        let (injection, note) = self.aim.redirect(planned, &self.executor);
        // The run may have ended during the wait for a holder.
        if !self.executor.remaining().is_zero() {
            self.executor.begin(&injection, note);
            self.injected.push(injection);
        }
        planned.after
    }

    pub(super) fn wait_for_long_hold(&self) {
        if self.steps.has_long_holds() {
            self.aim.wait_for_long_hold(&self.executor);
        }
    }

    /// Waits until all nodes vote again, so that the limits of the next schedule hold.
    pub(super) fn wait_for_nodes(&self) {
        let limits = Limits::new(self.plan);
        let absences = self.injected.iter().filter_map(|injection| limits.away(injection));
        let recovered = absences.map(|(_, span)| span.to).max().unwrap_or_default();

        self.executor.sleep(recovered.saturating_sub(self.now()));
    }

    pub(super) fn finish(mut self) -> Result<Vec<Injection>, String> {
        self.executor.heal()?;
        Ok(self.injected)
    }

    /// The time on the clock of the schedule.
    fn now(&self) -> Duration {
        self.executor.elapsed().saturating_sub(self.postponed)
    }

    /// Postpones the schedule if the step at this time ended late.
    fn catch_up(&mut self, at: Duration) {
        let late = self.now().saturating_sub(at);
        if late > TICK {
            self.postponed += late;
        }
    }
}
