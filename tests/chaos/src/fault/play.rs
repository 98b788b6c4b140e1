//! Playing a schedule on a stage.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Network;

use super::aim::Aim;
use super::schedule::Plan;
use super::strike::{Stage, Strike};
use crate::history::RunEvent;

/// How often `stop` is looked at, and progress told.
const LOOK: Duration = Duration::from_millis(50);

/// How often what could not be undone is tried again in the end, and how long apart.
const TRIES: usize = 5;
const APART: Duration = Duration::from_millis(200);

/// How far a run is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub elapsed: Duration,
    /// Faults that have begun, or could not, or were left out.
    pub struck: usize,
    pub of: usize,
}

/// Plays a schedule until it is over or `stop` is set, and heals everything then, also after an error or a panic of `record`.
///
/// Faults that cannot be done or undone are recorded ([`RunEvent::Failed`]), and the others go on. Where doing one takes long,
/// the rest is put off by as much, so that the distances that the schedule keeps are kept; faults that would then begin
/// after the end of the run are left out. Returns the faults that were injected, with their real targets.
pub fn play(
    stage: &Stage<'_>,
    plan: &Plan,
    strikes: &[Strike],
    record: &dyn Fn(RunEvent),
    stop: &AtomicBool,
    progress: &dyn Fn(Progress),
) -> Result<Vec<Strike>, String> {
    let mut open = Open::new(stage);
    let mut watch = Watch { started: Instant::now(), put_off: Duration::ZERO };
    let (mut aim, mut injected) = (Aim::new(stage, plan), Vec::new());
    let mut waiting: VecDeque<&Strike> = strikes.iter().collect();
    waiting.make_contiguous().sort_by_key(|strike| strike.after);
    while let Some(at) =
        [open.next_end(), waiting.front().map(|strike| strike.after)].into_iter().flatten().min()
    {
        let tell = |elapsed| {
            progress(Progress { elapsed, struck: strikes.len() - waiting.len(), of: strikes.len() });
        };
        if !watch.sleep_until(at, stop, &tell) {
            break;
        }
        // What ends makes room for what begins at the same time.
        if open.next_end() == Some(at) {
            open.end(at, record);
        } else if let Some(strike) = waiting.pop_front() {
            let (strike, note) = aim.redirect(strike);
            open.begin(&strike, note, record);
            injected.push(strike);
        }
        watch.catch_up(at);
        waiting.retain(|strike| strike.after == at || watch.put_off + strike.after <= plan.length);
    }
    let tell = |elapsed| progress(Progress { elapsed, struck: strikes.len(), of: strikes.len() });
    watch.sleep_until(plan.length.saturating_sub(watch.put_off), stop, &tell);
    open.heal(record)?;
    Ok(injected)
}

/// The schedule's time, which stands still while a fault takes long to do.
struct Watch {
    started: Instant,
    put_off: Duration,
}

impl Watch {
    /// Whether it got there without being stopped.
    fn sleep_until(&self, at: Duration, stop: &AtomicBool, tell: &dyn Fn(Duration)) -> bool {
        let at = at + self.put_off;
        loop {
            tell(self.started.elapsed());
            if stop.load(Ordering::SeqCst) {
                return false;
            }
            let left = at.saturating_sub(self.started.elapsed());
            if left.is_zero() {
                return true;
            }
            thread::sleep(left.min(LOOK));
        }
    }

    /// What was to be done at this time has been done.
    fn catch_up(&mut self, at: Duration) {
        let late = self.started.elapsed().saturating_sub(at + self.put_off);
        if late > LOOK {
            self.put_off += late;
        }
    }
}

/// Faults that are not undone yet. They are when this is dropped.
struct Open<'a> {
    stage: &'a Stage<'a>,
    /// To be undone at their times.
    lasting: Vec<Strike>,
    /// Those that could not be done or undone.
    broken: Vec<Strike>,
}

impl<'a> Open<'a> {
    const fn new(stage: &'a Stage<'a>) -> Self {
        Self { stage, lasting: Vec::new(), broken: Vec::new() }
    }

    /// When the first of them is to be undone.
    fn next_end(&self) -> Option<Duration> {
        self.lasting.iter().map(Strike::ends).min()
    }

    /// Does nothing to what an earlier fault has left broken.
    fn begin(&mut self, strike: &Strike, note: Option<String>, record: &dyn Fn(RunEvent)) {
        self.revive(record);
        if self.broken.iter().any(|broken| broken.target == strike.target) {
            return;
        }
        // Whatever happens from here on, it will be undone.
        self.broken.push(strike.clone());
        let details: Vec<_> =
            [strike.detail()].into_iter().chain(note).filter(|text| !text.is_empty()).collect();
        record(RunEvent::Fault {
            id: strike.id,
            kind: strike.kind.name().to_owned(),
            target: strike.target,
            detail: details.join(", "),
        });
        let begun = self.stage.begin(strike);
        if begun.is_ok() {
            self.broken.pop();
            self.lasting.extend(strike.lasts.map(|_| strike.clone()));
        } else if let Err(why) = begun {
            record(RunEvent::Failed { id: strike.id, why });
            if self.stage.revive(strike).is_ok() {
                self.broken.pop();
                record(RunEvent::Healed { id: strike.id });
            }
        }
    }

    /// Repairs the faults that are due. Nodes restart in parallel, so that they are back before a lock expires.
    fn end(&mut self, by: Duration, record: &dyn Fn(RunEvent)) {
        let (stage, due): (_, Vec<_>) =
            (self.stage, self.lasting.extract_if(.., |strike| strike.ends() <= by).collect());
        let results: Vec<_> = thread::scope(|scope| {
            let repairs: Vec<_> = due.iter().map(|strike| scope.spawn(|| stage.end(strike))).collect();
            repairs
                .into_iter()
                .map(|repair| repair.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        for (strike, undone) in due.into_iter().zip(results) {
            match undone {
                Ok(()) => record(RunEvent::Healed { id: strike.id }),
                Err(why) => {
                    self.broken.push(strike.clone());
                    record(RunEvent::Failed { id: strike.id, why });
                }
            }
        }
    }

    fn heal(&mut self, record: &dyn Fn(RunEvent)) -> Result<(), String> {
        self.end(Duration::MAX, record);
        mend(self.stage.network);
        for _ in 1..TRIES {
            if self.revive(record).is_empty() {
                return Ok(());
            }
            thread::sleep(APART);
        }
        match self.revive(record) {
            still if still.is_empty() => Ok(()),
            still => Err(format!("these faults could not be undone: {}", still.join("; "))),
        }
    }

    /// Tries to undo what could not be undone before; returns what still cannot.
    fn revive(&mut self, record: &dyn Fn(RunEvent)) -> Vec<String> {
        let mut still = Vec::new();
        while let Some(strike) = self.broken.get(still.len()).cloned() {
            match self.stage.revive(&strike) {
                Ok(()) => {
                    self.broken.remove(still.len());
                    record(RunEvent::Healed { id: strike.id });
                }
                Err(why) => still.push(format!("{} of {:?}: {why}", strike.kind, strike.target)),
            }
        }
        still
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        // Nothing is left here, unless `record` or `progress` panicked.
        for strike in self.lasting.drain(..).chain(self.broken.drain(..)) {
            let _ = self.stage.revive(&strike);
        }
        mend(self.stage.network);
    }
}

fn mend(network: &Network) {
    for way in network.ways() {
        way.mend();
        way.delay(None, 0);
        way.lose_no_reply();
    }
}
