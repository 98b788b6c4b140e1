//! Executes a schedule of faults.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Network;

use super::FaultKind;
use super::aim::Aim;
use super::injection::{Injection, Injector};
use super::schedule::Plan;
use super::steps::{Player, Steps};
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
    pub started: usize,
    pub of: usize,
}

/// Plays a schedule until it is over or `stop` is set, and heals everything then, also after an error or a panic of `record`.
///
/// Faults that cannot be done or undone are recorded ([`RunEvent::Failed`]), and the others go on. Where doing one takes long,
/// the rest is put off by as much, so that the distances that the schedule keeps are kept; faults that would then begin
/// after the end of the run are left out. Returns the faults that were injected, with their real targets, apart from
/// those at a step.
pub fn play(
    injector: &Injector<'_>,
    plan: &Plan,
    injections: &[Injection],
    record: &dyn Fn(RunEvent),
    stop: &AtomicBool,
    progress: &dyn Fn(Progress),
) -> Result<Vec<Injection>, String> {
    let mut open = Open::new(injector);
    let mut watch = Watch { started: Instant::now(), put_off: Duration::ZERO };
    let (mut aim, mut injected) = (Aim::new(injector, plan), Vec::new());
    let next_id = injections.iter().map(|injection| injection.id + 1).max().unwrap_or(0);
    let mut steps = Steps::new(injector, plan, next_id);
    let mut waiting: VecDeque<&Injection> = injections.iter().collect();
    waiting.make_contiguous().sort_by_key(|injection| injection.after);
    while let Some(at) =
        [open.next_end(), waiting.front().map(|injection| injection.after)].into_iter().flatten().min()
    {
        let tell = |elapsed| {
            progress(Progress { elapsed, started: injections.len() - waiting.len(), of: injections.len() });
        };
        if !watch.sleep_until(at, stop, &tell) {
            break;
        }
        // A repair precedes an injection at the same time.
        let mut due = at;
        if open.next_end() == Some(at) {
            open.end(at, record);
        } else if let Some(&injection) = waiting.front().filter(|injection| injection.kind.waits_for_step()) {
            let is_stopped = || {
                tell(watch.started.elapsed());
                stop.load(Ordering::SeqCst)
            };
            steps.run(injection, &mut Running { open: &mut open, record, is_stopped: &is_stopped });
            due = injection.ends();
            waiting.pop_front();
        } else if let Some(injection) = waiting.pop_front() {
            let (injection, note) = aim.redirect(injection);
            open.begin(&injection, note, record);
            injected.push(injection);
        }
        watch.catch_up(due);
        waiting.retain(|injection| injection.after == at || watch.put_off + injection.after <= plan.length);
    }
    let tell = |elapsed| progress(Progress { elapsed, started: injections.len(), of: injections.len() });
    watch.sleep_until(plan.length.saturating_sub(watch.put_off), stop, &tell);
    open.heal(record)?;
    Ok(injected)
}

struct Running<'a, 'b> {
    open: &'a mut Open<'b>,
    record: &'a dyn Fn(RunEvent),
    is_stopped: &'a dyn Fn() -> bool,
}

impl Player for Running<'_, '_> {
    fn begin(&mut self, injection: &Injection) {
        self.open.begin(injection, None, self.record);
    }

    fn end(&mut self, injection: &Injection) {
        self.open.end(injection.ends(), self.record);
    }

    fn is_stopped(&mut self) -> bool {
        (self.is_stopped)()
    }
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

    /// Postpones the schedule if the step at this time ended late.
    fn catch_up(&mut self, at: Duration) {
        let late = self.started.elapsed().saturating_sub(at + self.put_off);
        if late > LOOK {
            self.put_off += late;
        }
    }
}

/// Faults that are not undone yet. They are when this is dropped.
struct Open<'a> {
    injector: &'a Injector<'a>,
    /// To be undone at their times.
    lasting: Vec<Injection>,
    /// Those that could not be done or undone.
    broken: Vec<Injection>,
}

impl<'a> Open<'a> {
    const fn new(injector: &'a Injector<'a>) -> Self {
        Self { injector, lasting: Vec::new(), broken: Vec::new() }
    }

    /// When the first of them is to be undone.
    fn next_end(&self) -> Option<Duration> {
        self.lasting.iter().map(Injection::ends).min()
    }

    /// Does nothing to what an earlier fault has left broken.
    fn begin(&mut self, injection: &Injection, note: Option<String>, record: &dyn Fn(RunEvent)) {
        self.revive(record);
        if self.broken.iter().any(|broken| broken.target == injection.target) {
            return;
        }
        // Whatever happens from here on, it will be undone.
        self.broken.push(injection.clone());
        let details: Vec<_> =
            [injection.detail()].into_iter().chain(note).filter(|text| !text.is_empty()).collect();
        record(RunEvent::Fault {
            id: injection.id,
            kind: injection.kind.name().to_owned(),
            target: injection.target,
            detail: details.join(", "),
        });
        let begun = self.injector.begin(injection);
        if begun.is_ok() {
            self.broken.pop();
            self.lasting.extend(injection.lasts.map(|_| injection.clone()));
            // A failover by sentinels takes time, which the rules must know.
            if injection.kind == FaultKind::Promote && self.injector.fleet.sentinels().is_some() {
                record(RunEvent::Healed { id: injection.id });
            }
        } else if let Err(why) = begun {
            record(RunEvent::Failed { id: injection.id, why });
            if self.injector.revive(injection).is_ok() {
                self.broken.pop();
                record(RunEvent::Healed { id: injection.id });
            }
        }
    }

    /// Repairs the faults that are due. Nodes restart in parallel, so that they are back before a lock expires.
    fn end(&mut self, by: Duration, record: &dyn Fn(RunEvent)) {
        let (injector, due): (_, Vec<_>) =
            (self.injector, self.lasting.extract_if(.., |injection| injection.ends() <= by).collect());
        let results: Vec<_> = thread::scope(|scope| {
            let repairs: Vec<_> =
                due.iter().map(|injection| scope.spawn(|| injector.end(injection))).collect();
            repairs
                .into_iter()
                .map(|repair| repair.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        for (injection, undone) in due.into_iter().zip(results) {
            match undone {
                Ok(()) => record(RunEvent::Healed { id: injection.id }),
                Err(why) => {
                    self.broken.push(injection.clone());
                    record(RunEvent::Failed { id: injection.id, why });
                }
            }
        }
    }

    fn heal(&mut self, record: &dyn Fn(RunEvent)) -> Result<(), String> {
        self.end(Duration::MAX, record);
        mend(self.injector.network);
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
        while let Some(injection) = self.broken.get(still.len()).cloned() {
            match self.injector.revive(&injection) {
                Ok(()) => {
                    self.broken.remove(still.len());
                    record(RunEvent::Healed { id: injection.id });
                }
                Err(why) => still.push(format!("{} of {:?}: {why}", injection.kind, injection.target)),
            }
        }
        still
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        // Nothing is left here, unless `record` or `progress` panicked.
        for injection in self.lasting.drain(..).chain(self.broken.drain(..)) {
            let _ = self.injector.revive(&injection);
        }
        mend(self.injector.network);
    }
}

fn mend(network: &Network) {
    for way in network.ways() {
        way.mend();
        way.delay(None, 0);
        way.lose_no_reply();
    }
}
