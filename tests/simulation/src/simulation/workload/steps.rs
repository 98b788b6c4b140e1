//! Work that calls `step` or `long_step`. Its steps end, overrun, are abandoned, and outlive their
//! guards.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use redlock::StepError;

use super::Process;
use super::caller::Holder;
use super::features::{Feature, Operation};
use crate::simulation::event::Event;
use crate::simulation::faults::Trouble;
use crate::simulation::ledger::Ledger;

/// A longer step would block a name for most of a run.
const MAX_STEP: Duration = Duration::from_millis(500);

/// A step that reports its end to the ledger.
pub(super) struct Step {
    ledger: Arc<Ledger>,
    hold: usize,
    longest: Duration,
    /// `None` once it is done.
    step: Option<redlock::Step>,
}

impl Step {
    pub(super) fn done(mut self) {
        self.ledger.tell(&Event::StepDone { hold: self.hold });
        self.step.take().into_iter().for_each(redlock::Step::done);
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        if self.step.is_some() {
            self.ledger.tell(&Event::StepAbandoned { hold: self.hold, longest: self.longest });
        }
    }
}

impl Process {
    /// Works for about `time`, unless a step is refused or abandoned. No loss interrupts a step.
    pub(super) async fn work_in_stated_steps(&self, holders: &[Holder], time: Duration) {
        // The faults of a run rarely outlast a loop's lock, so some loops bring their own outage.
        let ttl = holders[0].held().ttl().get();
        let may_cut = self.world.setting.suffers(Trouble::Partition) && ttl <= 2 * MAX_STEP;
        let is_cut_off = may_cut && self.world.below(4) == 0;
        let end = self.locks.env().now() + if is_cut_off { time.max(2 * ttl) } else { time };

        loop {
            // The run's own script mends all links from time to time.
            if is_cut_off && !self.world.is_calm() {
                self.world.see(self.client, &[]);
            }

            let steps = match self.begin_steps(holders) {
                Ok(steps) => steps,
                Err(StepError::Expiring) if self.world.dice().coin() => {
                    self.rest(Duration::from_millis(20)).await;
                    continue;
                }
                Err(_) => return,
            };

            let is_done = self.run_step(&steps).await;
            if !is_done {
                return;
            }

            steps.into_iter().for_each(Step::done);
            if self.locks.env().now() >= end {
                return;
            }
        }
    }

    /// True once in `one_in` times if the run has long steps. They end with the faults.
    pub(super) fn wants_long_step(&self, one_in: u64) -> bool {
        self.world.sometimes(Feature::LongSteps, one_in) && !self.world.is_calm()
    }

    /// Takes one long step, unless it is refused.
    pub(super) async fn work_in_long_step(&self, holders: &[Holder]) {
        let Ok(steps) = self.begin_long_steps(holders).await else { return };

        let outage = self.draw_outage(steps[0].longest);
        let work = self.during_outage(outage, self.run_step(&steps));
        let is_done = if self.world.setting.does(Operation::Shutdown) && self.world.below(4) == 0 {
            join(work, self.shut_down(Duration::from_millis(20))).await.0
        } else {
            work.await
        };

        if is_done {
            steps.into_iter().for_each(Step::done);
        }
    }

    /// Sometimes begins a step that will outlive its guards, as one in a spawned thread does.
    pub(super) async fn begin_spawned_steps(&self, holders: &[Holder]) -> Option<Vec<Step>> {
        let steps = if self.wants_long_step(12) {
            self.begin_long_steps(holders).await.ok()?
        } else if self.world.sometimes(Feature::StatedSteps, 4) {
            self.begin_steps(holders).ok()?
        } else {
            return None;
        };

        for holder in holders {
            self.world.ledger.tell(&Event::TookToken { hold: holder.number() });
        }
        Some(steps)
    }

    /// Ends a step whose guards are gone.
    pub(super) async fn finish_spawned_steps(&self, holders: Vec<Holder>, steps: Vec<Step>) {
        let is_done = self.run_step(&steps).await;

        if let Ok(_) | Err(StepError::Expiring) = self.begin_steps(&holders) {
            self.world.ledger.violate("steps", format!("client {} may go on without a guard", self.client));
        }

        if !is_done && self.world.setting.does(Operation::Shutdown) {
            return self.abandon_in_shutdown(holders, steps).await;
        }

        drop(holders);
        if is_done {
            steps.into_iter().for_each(Step::done);
        }
    }

    /// Abandons steps while a shutdown waits for them. Both are too rare to coincide by chance.
    async fn abandon_in_shutdown(&self, holders: Vec<Holder>, steps: Vec<Step>) {
        let abandon = async {
            self.rest(Duration::from_millis(1)).await;
            drop(holders);
            drop(steps);
        };
        join(self.shut_down(4 * MAX_STEP), abandon).await;
    }

    /// Begins one step on each of the locks.
    pub(super) fn begin_steps(&self, holders: &[Holder]) -> Result<Vec<Step>, StepError> {
        let ttl = holders[0].held().ttl().get();
        let longest = (ttl / self.world.dice().one_of(&[2, 3, 10])).min(MAX_STEP);

        let begin = |holder: &Holder| self.report(holder, holder.held().step(longest), longest, false);
        holders.iter().map(begin).collect()
    }

    /// Begins one long step on each of the locks. Most outlast every validity.
    async fn begin_long_steps(&self, holders: &[Holder]) -> Result<Vec<Step>, StepError> {
        let longest = self.world.setting.longest_step() / self.world.dice().one_of(&[1, 2, 2, 10]);

        let mut steps = Vec::new();
        for holder in holders {
            self.world.ledger.tell(&Event::LongStepAsked { hold: holder.number() });
            let step = holder.held().long_step(longest).await;
            steps.push(self.report(holder, step, longest, true)?);
        }
        Ok(steps)
    }

    fn report(
        &self,
        holder: &Holder,
        step: Result<redlock::Step, StepError>,
        longest: Duration,
        is_long: bool,
    ) -> Result<Step, StepError> {
        let hold = holder.number();
        let step = step.inspect_err(|_| self.world.ledger.tell(&Event::StepRefused { hold }))?;

        self.world.ledger.tell(&Event::StepBegan { hold, longest, is_long });
        Ok(Step { ledger: Arc::clone(&self.world.ledger), hold, longest, step: Some(step) })
    }

    /// Does the work of a step. Returns false if it gives up, with a request that may land later.
    pub(super) async fn run_step(&self, steps: &[Step]) -> bool {
        let longest = steps[0].longest;
        let time = match self.world.below(8) {
            0 => 2 * longest,
            1 | 2 => longest,
            _ => longest / self.world.dice().one_of(&[2, 10]),
        };

        self.rest(time).await;
        self.world.below(8) > 0
    }
}
