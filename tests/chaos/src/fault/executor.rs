//! Injects and repairs faults, records them, and waits in a way that the end of the run interrupts.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Network;

use super::effects::Effects;
use super::sizing::SHORT_FAULT;
use super::{FaultKind, Holder, Injection, Injector, Plan, Progress, Prolongation};
use crate::history::{FaultId, RunEvent};

/// The longest time between two checks for the end of the run, and between two reports of the
/// progress.
pub(super) const TICK: Duration = Duration::from_millis(50);
/// The time between two checks of a condition. A hold can be over within a few of them.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The time in which a fault begins, even on a busy machine.
const CATCH_TIME: Duration = Duration::from_millis(250);

/// The attempts at a failed repair at the end of a run.
const REPAIR_ATTEMPTS: usize = 5;
const REPAIR_INTERVAL: Duration = Duration::from_millis(200);

/// Dropping the executor repairs the faults in effect.
pub(super) struct Executor<'a> {
    pub(super) injector: &'a Injector<'a>,
    effects: Option<Effects<'a>>,
    record: &'a dyn Fn(RunEvent),
    stop: &'a AtomicBool,
    on_tick: &'a dyn Fn(Progress),
    started: Instant,
    /// The time after which no wait continues.
    pub(super) time_limit: Duration,
    /// The number of faults in the current schedule.
    pub(super) scheduled: usize,
    /// The number of those that have not begun.
    pub(super) waiting: usize,
    next_id: FaultId,
    /// The faults that wait for their repair.
    lasting: Vec<Injection>,
    /// The faults whose injection or repair failed.
    broken: Vec<Injection>,
}

impl<'a> Executor<'a> {
    pub(super) fn new(
        injector: &'a Injector<'a>,
        plan: &'a Plan,
        record: &'a dyn Fn(RunEvent),
        stop: &'a AtomicBool,
        on_tick: &'a dyn Fn(Progress),
    ) -> Self {
        Self {
            injector,
            effects: Effects::observe(injector, plan),
            record,
            stop,
            on_tick,
            started: Instant::now(),
            time_limit: Duration::MAX,
            scheduled: 0,
            waiting: 0,
            next_id: 0,
            lasting: Vec::new(),
            broken: Vec::new(),
        }
    }

    pub(super) fn restart_clock(&mut self) {
        self.started = Instant::now();
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn remaining(&self) -> Duration {
        self.time_limit.saturating_sub(self.elapsed())
    }

    pub(super) fn new_id(&mut self) -> FaultId {
        self.next_id += 1;
        self.next_id - 1
    }

    /// Shows the progress, and returns whether the faults must end.
    pub(super) fn is_stopped(&self) -> bool {
        self.record_effects();
        (self.on_tick)(Progress {
            elapsed: self.elapsed(),
            started: self.scheduled - self.waiting,
            of: self.scheduled,
        });

        self.stop.load(Ordering::SeqCst) || self.remaining().is_zero()
    }

    pub(super) fn wait_for<T>(&self, timeout: Duration, poll: impl Fn() -> Option<T>) -> Option<T> {
        let started = Instant::now();
        loop {
            let found = poll();
            if found.is_some() || started.elapsed() >= timeout || self.is_stopped() {
                return found;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    pub(super) fn wait_until(&self, timeout: Duration, is_met: impl Fn() -> bool) -> bool {
        self.wait_for(timeout, || is_met().then_some(())).is_some()
    }

    pub(super) fn sleep(&self, time: Duration) {
        let started = Instant::now();
        while !self.is_stopped() && started.elapsed() < time {
            thread::sleep(time.saturating_sub(started.elapsed()).min(TICK));
        }
    }

    /// Waits for a hold that can be extended, and extends it.
    pub(super) fn prolong_next_hold(&self, request: &Prolongation, timeout: Duration) -> Option<Holder> {
        let clients = self.injector.clients;
        if !clients.reports_holds() {
            return None;
        }

        clients.request_prolongation(request);
        self.wait_until(timeout, || clients.is_hold_prolonged());
        clients.finish_prolongation()
    }

    /// Waits for a holder, and returns the oldest. A new hold is extended, so that a fault can
    /// still hit it.
    pub(super) fn catch_holder(&self, timeout: Duration) -> Option<Holder> {
        let clients = self.injector.clients;
        let oldest = || clients.holders().into_iter().min_by_key(|holder| holder.since);
        if let Some(holder) = oldest()
            && holder.age() >= CATCH_TIME
        {
            return Some(holder);
        }

        let request = Prolongation { name: None, at_most: CATCH_TIME };
        self.prolong_next_hold(&request, SHORT_FAULT.min(timeout)).or_else(|| self.wait_for(timeout, oldest))
    }

    /// The time of the next repair.
    pub(super) fn next_end(&self) -> Option<Duration> {
        self.lasting.iter().map(Injection::ends).min()
    }

    /// Skips a target that an earlier fault has left broken.
    pub(super) fn begin(&mut self, injection: &Injection, note: Option<String>) {
        let Injection { id, kind, target, .. } = *injection;
        self.revive();
        if self.broken.iter().any(|broken| broken.target == target) {
            return;
        }

        // The fault is repaired even after a panic.
        self.broken.push(injection.clone());
        let details: Vec<_> =
            [injection.detail()].into_iter().chain(note).filter(|text| !text.is_empty()).collect();
        (self.record)(RunEvent::Fault {
            id,
            kind: kind.name().to_owned(),
            target,
            detail: details.join(", "),
        });

        if let Err(why) = self.inject(injection) {
            (self.record)(RunEvent::Failed { id, why });
            if self.injector.revive(injection).is_ok() {
                self.broken.pop();
                (self.record)(RunEvent::Healed { id });
            }
            return;
        }

        self.broken.pop();
        if injection.lasts.is_some() {
            self.lasting.push(injection.clone());
        }

        // A failover by sentinels takes time, which the rules must know.
        if matches!(kind, FaultKind::Promote | FaultKind::Switchover)
            && self.injector.fleet.sentinels().is_some()
        {
            (self.record)(RunEvent::Healed { id });
        }
    }

    fn inject(&self, injection: &Injection) -> Result<(), String> {
        match &self.effects {
            Some(effects) => effects.begin(injection, || self.injector.begin(injection)),
            None => self.injector.begin(injection),
        }
    }

    /// Repairs the faults that are due. Nodes restart in parallel, so that they are back before a
    /// lock expires.
    pub(super) fn end(&mut self, by: Duration) {
        let due: Vec<_> = self.lasting.extract_if(.., |injection| injection.ends() <= by).collect();
        if let Some(effects) = &self.effects {
            due.iter().for_each(|injection| effects.end(injection));
        }

        let injector = self.injector;
        let results: Vec<_> = thread::scope(|scope| {
            let repairs: Vec<_> =
                due.iter().map(|injection| scope.spawn(|| injector.end(injection))).collect();
            repairs
                .into_iter()
                .map(|repair| repair.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });

        for (injection, result) in due.into_iter().zip(results) {
            let id = injection.id;
            match result {
                Ok(()) => (self.record)(RunEvent::Healed { id }),
                Err(why) => {
                    self.broken.push(injection);
                    (self.record)(RunEvent::Failed { id, why });
                }
            }
        }
    }

    /// Repairs all faults.
    pub(super) fn heal(&mut self) -> Result<(), String> {
        self.end(Duration::MAX);
        mend(self.injector.network);

        let mut errors = self.revive();
        for _ in 1..REPAIR_ATTEMPTS {
            if errors.is_empty() {
                break;
            }
            thread::sleep(REPAIR_INTERVAL);
            errors = self.revive();
        }
        if !errors.is_empty() {
            return Err(format!("these faults could not be undone: {}", errors.join("; ")));
        }

        self.record_effects();
        Ok(())
    }

    /// Retries the failed repairs, and returns the errors.
    fn revive(&mut self) -> Vec<String> {
        let mut errors = Vec::new();
        while let Some(injection) = self.broken.get(errors.len()).cloned() {
            match self.injector.revive(&injection) {
                Ok(()) => {
                    self.broken.remove(errors.len());
                    (self.record)(RunEvent::Healed { id: injection.id });
                }
                Err(why) => errors.push(format!("{} of {:?}: {why}", injection.kind, injection.target)),
            }
        }
        errors
    }

    fn record_effects(&self) {
        if let Some(effects) = &self.effects {
            effects.record(self.record);
        }
    }
}

impl Drop for Executor<'_> {
    fn drop(&mut self) {
        // Nothing is left here, unless `record` or `on_tick` panicked.
        for injection in self.lasting.drain(..).chain(self.broken.drain(..)) {
            let _ = self.injector.revive(&injection);
        }
        mend(self.injector.network);
    }
}

fn mend(network: &Network) {
    for proxy in network.proxies() {
        proxy.mend();
        proxy.delay(None, 0);
        proxy.lose_no_reply();
    }
}
