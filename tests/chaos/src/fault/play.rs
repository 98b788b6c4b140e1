//! Executes a schedule of faults.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Network;

use super::FaultKind;
use super::aim::Aim;
use super::effects::Effects;
use super::injection::{Figures, Injection, Injector};
use super::schedule::Plan;
use super::steps::{Player, Steps};
use crate::history::RunEvent;

/// The time between two checks of `stop`, and between two reports of the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The attempts at a failed repair at the end of a run.
const REPAIR_ATTEMPTS: usize = 5;
const REPAIR_INTERVAL: Duration = Duration::from_millis(200);

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub elapsed: Duration,
    /// The number of faults that were injected, failed or were skipped.
    pub started: usize,
    pub of: usize,
}

/// Executes a schedule until its end or until `stop` is set. Repairs all faults, even after an error or a panic.
///
/// A failed injection or repair is recorded as [`RunEvent::Failed`], and the run continues. A slow one postpones the
/// rest of the schedule, and faults beyond the end of the run are skipped. Returns the injected faults with their real
/// targets, apart from those at a step.
pub fn play(
    injector: &Injector<'_>,
    plan: &Plan,
    injections: &[Injection],
    record: &dyn Fn(RunEvent),
    stop: &AtomicBool,
    progress: &dyn Fn(Progress),
) -> Result<Vec<Injection>, String> {
    let effects = Effects::observe(injector, plan);
    let progress = |now: Progress| {
        effects.iter().for_each(|effects| effects.record(record));
        progress(now);
    };
    let mut active = Active::new(injector, effects.as_ref());
    let mut clock = Clock { started: Instant::now(), postponed: Duration::ZERO };
    let (mut aim, mut injected) = (Aim::new(injector, plan), Vec::new());
    let next_id = injections.iter().map(|injection| injection.id + 1).max().unwrap_or(0);
    let mut steps = Steps::new(injector, plan, next_id);
    let mut waiting: VecDeque<&Injection> = injections.iter().collect();
    waiting.make_contiguous().sort_by_key(|injection| injection.after);
    let mut extensions = VecDeque::new();
    while let Some(at) =
        [active.next_end(), extensions.front().copied(), waiting.front().map(|injection| injection.after)]
            .into_iter()
            .flatten()
            .min()
    {
        let notify = |elapsed| {
            progress(Progress { elapsed, started: injections.len() - waiting.len(), of: injections.len() });
        };
        if !clock.sleep_until(at, stop, &notify) {
            break;
        }
        // A repair precedes an injection at the same time.
        let mut due = at;
        if active.next_end() == Some(at) {
            active.end(at, record);
        } else if extensions.front() == Some(&at) {
            extensions.pop_front();
            aim.extend_hold_in_split();
        } else if let Some(&injection) = waiting.front().filter(|injection| injection.kind.waits_for_step()) {
            let is_stopped = || {
                notify(clock.started.elapsed());
                stop.load(Ordering::SeqCst)
            };
            steps.run(injection, &mut Running { active: &mut active, record, is_stopped: &is_stopped });
            due = injection.ends();
            waiting.pop_front();
        } else if let Some(injection) = waiting.pop_front() {
            if let Figures::Reaches(_) = injection.figures {
                if steps.has_long_holds() {
                    aim.wait_for_long_hold();
                }
                // The lock from before the split has expired on both sides by then.
                extensions.push_back(at + plan.ttl);
            }
            let (injection, note) = aim.redirect(injection);
            active.begin(&injection, note, record);
            injected.push(injection);
        }
        clock.catch_up(due);
        waiting.retain(|injection| injection.after == at || clock.postponed + injection.after <= plan.length);
    }
    let notify = |elapsed| progress(Progress { elapsed, started: injections.len(), of: injections.len() });
    clock.sleep_until(plan.length.saturating_sub(clock.postponed), stop, &notify);
    active.heal(record)?;
    effects.iter().for_each(|effects| effects.record(record));
    Ok(injected)
}

struct Running<'a, 'b> {
    active: &'a mut Active<'b>,
    record: &'a dyn Fn(RunEvent),
    is_stopped: &'a dyn Fn() -> bool,
}

impl Player for Running<'_, '_> {
    fn begin(&mut self, injection: &Injection) {
        self.active.begin(injection, None, self.record);
    }

    fn end(&mut self, injection: &Injection) {
        self.active.end(injection.ends(), self.record);
    }

    fn is_stopped(&mut self) -> bool {
        (self.is_stopped)()
    }
}

/// The clock of the schedule, which stops during a slow injection.
struct Clock {
    started: Instant,
    postponed: Duration,
}

impl Clock {
    /// Returns `false` if `stop` was set first.
    fn sleep_until(&self, at: Duration, stop: &AtomicBool, notify: &dyn Fn(Duration)) -> bool {
        let at = at + self.postponed;
        loop {
            notify(self.started.elapsed());
            if stop.load(Ordering::SeqCst) {
                return false;
            }
            let left = at.saturating_sub(self.started.elapsed());
            if left.is_zero() {
                return true;
            }
            thread::sleep(left.min(POLL_INTERVAL));
        }
    }

    /// Postpones the schedule if the step at this time ended late.
    fn catch_up(&mut self, at: Duration) {
        let late = self.started.elapsed().saturating_sub(at + self.postponed);
        if late > POLL_INTERVAL {
            self.postponed += late;
        }
    }
}

/// The faults in effect. Dropping this repairs them.
struct Active<'a> {
    injector: &'a Injector<'a>,
    effects: Option<&'a Effects<'a>>,
    /// The faults that wait for their repair.
    lasting: Vec<Injection>,
    /// The faults whose injection or repair failed.
    broken: Vec<Injection>,
}

impl<'a> Active<'a> {
    const fn new(injector: &'a Injector<'a>, effects: Option<&'a Effects<'a>>) -> Self {
        Self { injector, effects, lasting: Vec::new(), broken: Vec::new() }
    }

    /// The time of the next repair.
    fn next_end(&self) -> Option<Duration> {
        self.lasting.iter().map(Injection::ends).min()
    }

    /// Skips a target that an earlier fault has left broken.
    fn begin(&mut self, injection: &Injection, note: Option<String>, record: &dyn Fn(RunEvent)) {
        self.revive(record);
        if self.broken.iter().any(|broken| broken.target == injection.target) {
            return;
        }
        // The fault is repaired even after a panic.
        self.broken.push(injection.clone());
        let details: Vec<_> =
            [injection.detail()].into_iter().chain(note).filter(|text| !text.is_empty()).collect();
        record(RunEvent::Fault {
            id: injection.id,
            kind: injection.kind.name().to_owned(),
            target: injection.target,
            detail: details.join(", "),
        });
        let inject = || self.injector.begin(injection);
        let begun = self.effects.map_or_else(inject, |effects| effects.begin(injection, inject));
        if begun.is_ok() {
            self.broken.pop();
            self.lasting.extend(injection.lasts.map(|_| injection.clone()));
            // A failover by sentinels takes time, which the rules must know.
            if matches!(injection.kind, FaultKind::Promote | FaultKind::Switchover)
                && self.injector.fleet.sentinels().is_some()
            {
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
        if let Some(effects) = self.effects {
            due.iter().for_each(|injection| effects.end(injection));
        }
        let results: Vec<_> = thread::scope(|scope| {
            let repairs: Vec<_> =
                due.iter().map(|injection| scope.spawn(|| injector.end(injection))).collect();
            repairs
                .into_iter()
                .map(|repair| repair.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        for (injection, result) in due.into_iter().zip(results) {
            match result {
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
        for _ in 1..REPAIR_ATTEMPTS {
            if self.revive(record).is_empty() {
                return Ok(());
            }
            thread::sleep(REPAIR_INTERVAL);
        }
        match self.revive(record) {
            errors if errors.is_empty() => Ok(()),
            errors => Err(format!("these faults could not be undone: {}", errors.join("; "))),
        }
    }

    /// Retries the failed repairs, and returns the errors.
    fn revive(&mut self, record: &dyn Fn(RunEvent)) -> Vec<String> {
        let mut errors = Vec::new();
        while let Some(injection) = self.broken.get(errors.len()).cloned() {
            match self.injector.revive(&injection) {
                Ok(()) => {
                    self.broken.remove(errors.len());
                    record(RunEvent::Healed { id: injection.id });
                }
                Err(why) => errors.push(format!("{} of {:?}: {why}", injection.kind, injection.target)),
            }
        }
        errors
    }
}

impl Drop for Active<'_> {
    fn drop(&mut self) {
        // Nothing is left here, unless `record` or `progress` panicked.
        for injection in self.lasting.drain(..).chain(self.broken.drain(..)) {
            let _ = self.injector.revive(&injection);
        }
        mend(self.injector.network);
    }
}

fn mend(network: &Network) {
    for way in network.proxies() {
        way.mend();
        way.delay(None, 0);
        way.lose_no_reply();
    }
}
